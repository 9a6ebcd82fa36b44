package search

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestCoverageMergesProfiles(t *testing.T) {
	const profile = `mode: set
coordd.dev/client/a.go:1.1,2.2 3 %d
coordd.dev/client/a.go:3.1,4.2 1 0
coordd.dev/internal/server/a.go:1.1,2.2 4 0
coordd.dev/internal/server/keys/a.go:1.1,2.2 1 %d
`
	var c Coverage
	add := func(text string) error {
		file := filepath.Join(t.TempDir(), "profile")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return c.add(file)
	}
	for i := range 2 {
		if err := add(fmt.Sprintf(profile, i, 1-i)); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := string(c.Profile()), fmt.Sprintf(profile, 1, 1); got != want {
		t.Errorf("Profile() = %q, want %q", got, want)
	}
	const want = ` 75.0% of 4 statements in client
 20.0% of 5 statements in internal/server/...
  0.0% of 0 statements in internal/core/...
`
	if got := c.String(); got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
	if add("not a profile") == nil {
		t.Error("add accepted a malformed profile")
	}
}
