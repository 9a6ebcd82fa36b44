package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"coordd.dev/internal/display"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/rights"
)

// A RightsAnswer reports whether a credentials file grants a permission to a principal.
type RightsAnswer struct {
	Allowed  bool
	Text     string   // human-readable explanation, including the rule that applies
	Warnings []string // warnings about the file as a whole
}

// AskRights checks a permission in the same way as a node with this credentials file. resource has the form
// kind/name.
func AskRights(file, principal, verb, resource string) (RightsAnswer, error) {
	v, on, err := rights.ParseRight(verb, resource)
	if err != nil {
		return RightsAnswer{}, err
	}
	r, err := rights.Open(file, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return RightsAnswer{}, err
	}
	if !r.HasPrincipal(principal) { // a test that expects a denial must not pass because of a typo
		return RightsAnswer{}, fmt.Errorf("%s has no principal %q", file, principal)
	}
	return newRightsAnswer(r, r.Explain(principal, v, on)), nil
}

// AskRightsOfToken is like AskRights, but first authenticates a token. It fetches the issuers' keys, and
// returns an error if it cannot tell whether the token is valid.
func AskRightsOfToken(ctx context.Context, file, token, verb, resource string) (RightsAnswer, error) {
	v, on, err := rights.ParseRight(verb, resource)
	if err != nil {
		return RightsAnswer{}, err
	}
	logger := slog.New(slog.DiscardHandler)
	keys := oidc.NewKeyring(oidc.Config{Logger: logger})
	defer keys.Close()
	r, err := rights.Open(file, keys, logger)
	if err != nil {
		return RightsAnswer{}, err
	}
	id, err := r.AuthenticateToken(token)
	if errors.Is(err, oidc.ErrUnavailable) {
		keys.AwaitFetches(ctx)
		id, err = r.AuthenticateToken(token)
	}
	switch {
	case errors.Is(err, oidc.ErrUnavailable):
		err = errors.New("cannot verify the token without its issuer's keys")
		for _, issuer := range r.Issuers() {
			if issuer.Err != nil {
				err = fmt.Errorf("%w\nissuer %s: %w", err, issuer.Name, issuer.Err)
			}
		}
		return RightsAnswer{}, err
	case err != nil:
		return newRightsAnswer(r, rights.Decision{Reason: err.Error()}), nil
	}
	return newRightsAnswer(r, r.Explain(id.Principal, v, on).ForWorkload(id.Workload, id.Mapping())), nil
}

func newRightsAnswer(r *rights.Rights, d rights.Decision) RightsAnswer {
	return RightsAnswer{d.Allowed, display.Decision(d.Allowed, d.Reason, d.Rule, d.Line), r.Warnings()}
}
