package manpage_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"coordd.dev/cmd/internal/cmdline/manpage"
	"coordd.dev/cmd/internal/cmdline/manpage/manpagetest"
)

func testCommand() *cobra.Command {
	run := func(*cobra.Command, []string) {}
	root := &cobra.Command{
		Use: "tool NAME*\n  tool --list KIND*", Short: "Do *all* things", Run: run, DisableFlagsInUseLine: true,
		Long:    "First paragraph:\n\n  .hidden   a file\n    \\n        a 'newline'\n\n# Not <b>markup</b>: *a* _b_ `c` [d](e) &amp; \\f\n- g\n1. h\n\n\ti | j",
		Example: "  tool x",
	}
	root.Flags().DurationP("wait", "w", 5e9, "give up after this `time`, or <never>")
	sub := &cobra.Command{Use: "sub", Short: "Do a part", Run: run}
	hidden := &cobra.Command{Use: "internal", Hidden: true, Run: run}
	root.AddCommand(sub, hidden)
	root.CompletionOptions.DisableDefaultCmd = true
	return root
}

func TestPage(t *testing.T) {
	dir := t.TempDir()
	if err := (manpage.Manual{Section: "1", Version: "v1"}).WriteTree(testCommand(), dir); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(dir, "tool.1"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`.TH "TOOL" "1" "" "tool v1" "coordd manual"` + "\n", // without a date
		".char - \\-\n",
		".SH COMMANDS\n.TP\n\\fBsub\\fP\nDo a part\n",
		".SH OPTIONS\n\\fB-h\\fP, \\fB--help\\fP[=true|false]\n.in +7n\nhelp for tool\n",
		"\\fB-w\\fP, \\fB--wait\\fP=time\n.in +7n\ngive up after this time, or <never> (default 5s)\n",
		".SH SEE ALSO\n\\fBtool-sub(1)\\fP\n",
	} {
		if !strings.Contains(string(got), want) {
			t.Errorf("the page lacks %q:\n%s", want, got)
		}
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) != 2 {
		t.Errorf("pages are %q, %v", files, err)
	}
	manpagetest.Check(t, testCommand(), dir)
}
