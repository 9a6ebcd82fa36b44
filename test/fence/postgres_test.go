package fence_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/postgres"
)

// startPostgres starts a server that runs until the end of the test.
func startPostgres(tb testing.TB) *postgres.Server {
	tb.Helper()
	testenv.System(tb)
	s, err := postgres.Start(tb.Context())
	if errors.Is(err, postgres.ErrNotInstalled) {
		testenv.Missing(tb, "%v", err)
	}
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := s.Stop(); err != nil {
			tb.Error(err)
		}
		if tb.Failed() {
			tb.Logf("log of PostgreSQL:\n%s", s.Log())
		}
	})
	return s
}

// panicTB panics instead of ending a test.
type panicTB struct{ testing.TB }

func (panicTB) Helper()                   {}
func (panicTB) Fatalf(f string, a ...any) { panic("failed: " + fmt.Sprintf(f, a...)) }
func (panicTB) Skipf(f string, a ...any)  { panic("skipped: " + fmt.Sprintf(f, a...)) }

// Without PostgreSQL a test is skipped, but fails if CI is set.
func TestMissingPostgres(t *testing.T) {
	for ci, want := range map[string]string{"": "skipped: ", "true": "failed: "} {
		t.Setenv("CI", ci)
		func() {
			defer func() {
				text := fmt.Sprint(recover())
				if !strings.HasPrefix(text, want) || !strings.Contains(text, "apt-get install postgresql") {
					t.Errorf("with CI=%q the test is %s, want %s", ci, text, want)
				}
			}()
			testenv.Missing(panicTB{}, "%v", postgres.ErrNotInstalled)
		}()
	}
}
