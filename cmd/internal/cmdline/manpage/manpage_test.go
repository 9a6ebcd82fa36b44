package manpage_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"coordd.dev/cmd/internal/cmdline/manpage"
	"coordd.dev/cmd/internal/cmdline/manpage/manpagetest"
)

const wantPage = `.TH "TOOL" "1" "" "tool v1" "coordd manual"
.nr HY 0
.nh
.ad l
.SH "NAME"
tool \- Do things
.SH "SYNOPSIS"
.EX
tool NAME
tool \-\-list
tool [command]
.EE
.SH "DESCRIPTION"
First paragraph:
.PP
.EX
\&.hidden   a file
  \en        a \(aqnewline\(aq
.EE
.PP
Second.
.SH "COMMANDS"
.TP
.B "sub"
Do a part
.SH "OPTIONS"
.TP
.B "\-h, \-\-help"
help for tool
.TP
.B "\-w, \-\-wait time"
give up after this time (default 5s)
.SH "EXAMPLES"
.EX
tool x
.EE
.SH "SEE ALSO"
tool\-sub(1)
`

func TestPage(t *testing.T) {
	run := func(*cobra.Command, []string) {}
	root := &cobra.Command{
		Use: "tool NAME\n  tool --list", Short: "Do things", Run: run, DisableFlagsInUseLine: true,
		Long:    "First paragraph:\n\n  .hidden   a file\n    \\n        a 'newline'\n\nSecond.",
		Example: "  tool x",
	}
	root.Flags().DurationP("wait", "w", 5e9, "give up after this `time`")
	sub := &cobra.Command{Use: "sub", Short: "Do a part", Run: run}
	hidden := &cobra.Command{Use: "internal", Hidden: true, Run: run}
	root.AddCommand(sub, hidden)
	root.CompletionOptions.DisableDefaultCmd = true

	dir := t.TempDir()
	if err := (manpage.Manual{Section: 1, Version: "v1"}).WriteTree(root, dir); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(dir, "tool.1"))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(strings.Split(wantPage, "\n"), strings.Split(string(got), "\n")); diff != "" {
		t.Error(diff)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) != 2 {
		t.Errorf("pages are %q, %v", files, err)
	}
	manpagetest.Check(t, root, dir)
}
