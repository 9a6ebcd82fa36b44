package app

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/http"
	"sync"

	"github.com/spf13/cobra"

	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/rpc/endpoint"
)

// UsesToken reports whether calls carry a token.
func (a *App) UsesToken() bool {
	return cmp.Or(a.tokenPath(), a.Getenv(endpoint.EnvToken), a.Getenv(envAudience)) != ""
}

// tokenPath returns the path of the token file, or "" if there is none.
func (a *App) tokenPath() string { return cmp.Or(a.tokenFile, a.Getenv(endpoint.EnvTokenFile)) }

// currentToken returns the token for the next call, or "" if there is none.
func (a *App) currentToken() string {
	if a.token == nil {
		return ""
	}
	return a.token()
}

// loadToken sets a.token from the first source that is configured.
func (a *App) loadToken(ctx context.Context, cmd *cobra.Command) (err error) {
	switch {
	case a.tokenPath() != "":
		a.token, err = endpoint.TokenFromFile(a.tokenPath())
	case a.Getenv(endpoint.EnvToken) != "":
		a.token, err = endpoint.TokenFromVariable(a.Getenv(endpoint.EnvToken))
	case a.Getenv(envAudience) != "":
		return a.startGitHubTokens(ctx, cmd)
	}
	if err != nil {
		fail := UsageError(cmd, "read token: "+err.Error())
		fail.Hint = "to create a token, run: coordctl token new FILE"
		if errors.As(err, new(*fs.PathError)) {
			fail.Hint = input.FileHint(err, "create a token with: coordctl token new FILE")
		}
		return fail
	}
	return nil
}

// startGitHubTokens fetches the first ID token, and keeps it fresh until [App.Execute] returns.
func (a *App) startGitHubTokens(ctx context.Context, cmd *cobra.Command) error {
	github, err := newGitHubTokens(a.Getenv, http.DefaultTransport)
	if err != nil {
		fail := UsageError(cmd, err.Error())
		fail.Hint = permissionHint
		return fail
	}
	if err := github.fetchFirst(ctx, a.ConnectTimeout()); err != nil {
		fail, code, hint := UsageError(cmd, "fetch a GitHub Actions ID token: "+err.Error()), ExitUnavailable, "try again"
		if errors.Is(err, errRequestRejected) {
			code, hint = ExitRefused, permissionHint
		}
		if fail.Hint = hint; fail.Code == ExitUsage {
			fail.Code = code
		}
		return fail
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // a cancelled command still has to release its lock
	var refreshing sync.WaitGroup
	refreshing.Go(func() {
		github.refresh(ctx, func(err error) { printRetry(a.Log(), "refresh the GitHub Actions ID token", err) })
	})
	a.token = github.token
	a.stopRefresh = func() {
		cancel()
		refreshing.Wait()
	}
	return nil
}
