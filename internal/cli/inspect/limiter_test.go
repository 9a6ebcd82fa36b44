package inspect

import (
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

func TestChangesOfLimitersAndMinimumHolds(t *testing.T) {
	for want, c := range map[string]*coordv1.ObjectChange{
		"settings changed; the burst is 7": {Kind: coordv1.Kind_KIND_LIMITER, Type: coordv1.ChangeType_CHANGE_TYPE_RESIZED, Count: 7},
		"deleted or expired":               {Kind: coordv1.Kind_KIND_ONCE, Type: coordv1.ChangeType_CHANGE_TYPE_REMOVED},
		"until its minimum hold is over":   {Type: coordv1.ChangeType_CHANGE_TYPE_DELAYED, EndReason: coordv1.EndReason_END_REASON_RELEASED},
	} {
		if got := changeText(new(app.App), c); !strings.HasSuffix(got, want) {
			t.Errorf("%q does not end in %q", got, want)
		}
	}
}

func TestGroupsAndReasonsCannotActOnTheTerminal(t *testing.T) {
	const text = "mine\x1b[2J"
	parties := []*coordv1.Party{{Group: text}, {}}
	for _, d := range []*coordv1.Description{
		{Kind: coordv1.Kind_KIND_SEMAPHORE, Holders: parties, Waiters: parties, Waiting: 2},
		{Kind: coordv1.Kind_KIND_CHAN, DeadLetters: []*coordv1.DeadLetter{{Reason: text}}},
	} {
		e := &explainer{App: &app.App{Output: app.FormatWide}}
		x := e.explain(&coordv1.ExplainObjectResponse{Description: d}, nil, nil)
		x.desc = d
		if got := e.text(x); strings.Contains(got, "\x1b") || !strings.Contains(got, "mine") {
			t.Errorf("explain prints %q", got)
		}
	}
}
