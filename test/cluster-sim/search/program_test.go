package search

import (
	"strings"
	"testing"

	"coordd.dev/test/cluster-sim/seeded"
	"coordd.dev/test/overlay"
)

func TestPaceEditsTakeEffect(t *testing.T) {
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := overlay.Apply(root, seeded.PaceEdits()); err != nil {
		t.Errorf("%v; update seeded.PaceEdits", err)
	}
	if flag, err := coverFlag(t.Context(), root); err != nil || !strings.Contains(flag, module+"internal/server,") || strings.Contains(flag, seeded.PacePackage) {
		t.Errorf("coverFlag = %q, %v; want the server without the edited package", flag, err)
	}
}
