// Package manpagetest validates generated manual pages by running man and lexgrog on them.
package manpagetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/internal/testenv"
)

// Check checks the pages in a directory, which belong to root and its subcommands: man prints them
// without a warning, apropos can index them, they contain the help text, and tables and examples look as they do in --help.
func Check(t *testing.T, root *cobra.Command, dir string) {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join(dir, "*.[18]"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("there are no pages: %v", err)
	}
	testenv.Needs(t, "man", "lexgrog")
	output(t, "lexgrog", pages...) // checks that apropos can parse each page's NAME section
	text := output(t, "man", append([]string{"--warnings", "--local-file"}, pages...)...)
	checkHelp(t, root, text, unwrap(text))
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

// checkHelp checks that the rendered pages contain the help text of cmd and its subcommands. Indented lines must
// appear verbatim in text. All others can be wrapped, so they are looked up in unwrapped.
func checkHelp(t *testing.T, cmd *cobra.Command, text, unwrapped string) {
	t.Helper()
	lines := strings.Split(cmd.Short+"\n"+strings.ReplaceAll(cmd.Use, "\n  ", "\n")+"\n"+cmd.Long+"\n"+cmd.Example, "\n")
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if _, usage := pflag.UnquoteUsage(f); !f.Hidden {
			lines = append(lines, usage)
		}
	})
	for _, line := range lines {
		if !strings.Contains(unwrapped, unwrap(line)) || strings.HasPrefix(line, " ") && !strings.Contains(text, strings.TrimSpace(line)+"\n") {
			t.Errorf("%s: the manual page lacks the line %q", cmd.CommandPath(), line)
		}
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			checkHelp(t, sub, text, unwrapped)
		}
	}
}

// unwrap removes all white space.
func unwrap(text string) string { return strings.Join(strings.Fields(text), "") }
