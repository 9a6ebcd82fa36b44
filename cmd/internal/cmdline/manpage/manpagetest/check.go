// Package manpagetest validates generated manual pages by running man and lexgrog on them.
package manpagetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"coordd.dev/internal/testenv"
)

// Check checks the pages in a directory, which belong to root and its subcommands: man prints them
// without a warning, apropos can index them, and tables and examples look as they do in --help.
func Check(t *testing.T, root *cobra.Command, dir string) {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join(dir, "*.[18]"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("there are no pages: %v", err)
	}
	testenv.Needs(t, "man", "lexgrog")
	output(t, "lexgrog", pages...) // checks that apropos can parse each page's NAME section
	text := output(t, "man", append([]string{"--warnings", "--local-file"}, pages...)...)
	checkLiteralLines(t, root, text)
}

// output runs a program and returns its standard output. The test fails if the program fails or writes to stderr.
func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "MANWIDTH=120", "MANROFFSEQ=", "MANOPT=")
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil || stderr.Len() > 0 {
		t.Errorf("%s: %v\n%s", program, err, &stderr)
	}
	return stdout.String()
}

// checkLiteralLines checks that the rendered pages contain, verbatim, every indented line from the help text and
// examples of cmd and its subcommands.
func checkLiteralLines(t *testing.T, cmd *cobra.Command, text string) {
	t.Helper()
	for line := range strings.Lines(cmd.Long + "\n" + cmd.Example) {
		if line = strings.TrimRight(line, "\n"); strings.HasPrefix(line, " ") && !strings.Contains(text, strings.TrimSpace(line)+"\n") {
			t.Errorf("%s: the manual page lacks the line %q", cmd.CommandPath(), line)
		}
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			checkLiteralLines(t, sub, text)
		}
	}
}
