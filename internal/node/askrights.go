package node

import (
	"fmt"
	"log/slog"

	"coordd.dev/internal/humanize"
	"coordd.dev/internal/server/rights"
)

// A RightsAnswer says whether a credentials file gives a principal a right.
type RightsAnswer struct {
	Allowed  bool
	Text     string   // lines for people, with the rule that decides
	Warnings []string // about the whole file
}

// AskRights decides as a node with this credentials file would. resource has the form kind/name.
func AskRights(file, principal, verb, resource string) (RightsAnswer, error) {
	v, on, err := rights.ParseRight(verb, resource)
	if err != nil {
		return RightsAnswer{}, err
	}
	r, err := rights.Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		return RightsAnswer{}, err
	}
	if !r.HasPrincipal(principal) { // a test that expects no must not pass because of a typing error
		return RightsAnswer{}, fmt.Errorf("%s has no principal %q", file, principal)
	}
	d := r.Explain(principal, v, on)
	return RightsAnswer{d.Allowed, humanize.Decision(d.Allowed, d.Reason, d.Rule, d.Line), r.Warnings()}, nil
}
