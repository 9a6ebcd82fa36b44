package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/frontend/console/signin"
	"coordd.dev/internal/frontend/gateway"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/rights"
)

// This file implements the pages for signing in and out.

// askToSignIn shows the sign-in form. If the node requires no credentials, it redirects to the next page instead.
func (c *Console) askToSignIn(w http.ResponseWriter, r *http.Request, v *view) {
	err := v.User.Check()
	switch {
	case c.cfg.Rights == nil && err == nil:
		http.Redirect(w, r, v.Next(), http.StatusSeeOther)
		return
	case err != nil && !errors.Is(err, signin.ErrSignedOut):
		v.Problem = &problem{http.StatusOK, "You are not signed in", fmt.Sprintf("Reason: %v.", err)}
	}
	v.Title = "Sign in"
	c.write(w, r, v, "signin")
}

// signIn begins a console session with the token in the form.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request, v *view) {
	if c.cfg.Rights == nil {
		http.Redirect(w, r, v.Next(), http.StatusSeeOther)
		return
	}
	token := v.formToken()
	err := v.User.SignIn(w, r, token)
	if err == nil {
		http.Redirect(w, r, v.Next(), http.StatusSeeOther)
		return
	}
	c.auditRefusal(r, token)
	v.Title = "Sign in"
	v.Problem = &problem{http.StatusForbidden, "This token is not recognized", "Paste the contents of the token file, not the token's hash."}
	if _, isJWT := errors.AsType[*oidc.Error](err); isJWT {
		v.Problem.Title, v.Problem.Text = "This token was not accepted", fmt.Sprintf("Reason: %v.", err)
	} else if errors.Is(err, rights.ErrExpired) {
		v.Problem.Title, v.Problem.Text = "This token has expired", "Ask your administrator for a new one."
	}
	c.write(w, r, v, "signin")
}

// formToken returns the token that the user has pasted into the sign-in form.
func (v *view) formToken() string { return strings.TrimSpace(v.form.Get("token")) }

// auditRefusal makes an API call with a token that the console has rejected. The server then rejects the token too,
// and records the failure in the audit log, as it would for any other client.
func (c *Console) auditRefusal(r *http.Request, token string) {
	if c.cfg.Serving() != nil || token == "" {
		return
	}
	ctx, cancel := context.WithTimeout(gateway.OnBehalfOf(r, token), readTimeout)
	defer cancel()
	_, _ = coordv1.NewClusterServiceClient(c.cfg.Conn).Status(ctx, &coordv1.StatusRequest{})
}

func (c *Console) signOut(w http.ResponseWriter, r *http.Request, v *view) {
	v.User.SignOut(w, r)
	http.Redirect(w, r, Path+"signin", http.StatusSeeOther)
}

// Next returns the page to show after signing in. It is always a page of this console.
func (v *view) Next() string {
	next, err := url.Parse(v.input.Get("next"))
	if err != nil {
		return Path
	}
	to := url.URL{Path: Path, RawQuery: next.Query().Encode()}
	if dir, name := path.Split(next.Path); dir == Path && !strings.ContainsFunc(name, func(r rune) bool { return r < 'a' || r > 'z' }) {
		to.Path += name
	}
	return to.String()
}
