package main

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

func TestMain(m *testing.M) {
	if os.Getenv("FENCEDSQL_TEST") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// The output is what the documentation describes, with and without the fencing token.
func TestExample(t *testing.T) {
	needSQLite(t)
	coordd := daemons.BuildForTest(t, daemons.CoorddPackage)
	for name, c := range map[string]struct {
		args   []string
		coordd string // if it is empty, the example builds coordd, as it does for a user
		want   string
	}{
		"fenced": {nil, "", `^building and starting coordd \.\.\.
A holds orders/42, with token \d+
A is stopped .*
B holds orders/42, with token (\d+)
B has written
A resumes .*
A is refused: orders/42: stale fencing token \d+ \(the highest token seen is (\d+)\)(?s:.*)
the order is paid by B; payments in the ledger: 1
$`},
		"unfenced": {[]string{"-unfenced"}, coordd, `^building and starting coordd \.\.\.
A holds orders/42, with token \d+
A is stopped .*
B holds orders/42, with token \d+
B has written
A resumes .*
A has written
A learns of it only now: .*
the order is paid by A; payments in the ledger: 2
$`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute) // the example may have to compile coordd
			defer cancel()
			cmd := exec.CommandContext(ctx, os.Args[0], c.args...)
			cmd.Env = append(os.Environ(), "FENCEDSQL_TEST=1", "COORDD_BINARY="+c.coordd)
			cmd.WaitDelay = time.Minute
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("%v\n%s\n%s", err, out, &stderr)
			}
			got := regexp.MustCompile(c.want).FindSubmatch(out)
			if got == nil {
				t.Fatalf("the output is:\n%s\n%s", out, &stderr)
			}
			if len(got) == 3 && string(got[1]) != string(got[2]) {
				t.Errorf("the database reports token %s, but B has %s", got[2], got[1])
			}
		})
	}
}

// needSQLite skips the test if there was no C compiler. If CI is set the test fails instead.
func needSQLite(t *testing.T) {
	t.Helper()
	db, err := open(filepath.Join(t.TempDir(), "test.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.PingContext(t.Context()); err != nil {
		if strings.Contains(err.Error(), "requires cgo") {
			testenv.Missing(t, "%v", err)
		}
		t.Fatal(err)
	}
}
