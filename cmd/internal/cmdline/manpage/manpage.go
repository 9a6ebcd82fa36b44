package manpage

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A Manual is what all pages of a program have in common.
type Manual struct {
	Section int    // 1 for commands, 8 for daemons
	Version string // of the program, for the footer
}

// WriteTree writes a page for cmd and one for each subcommand to a directory, which it creates. Their
// names are like coordctl-lock.1. It leaves out hidden commands, and the command help.
func (m Manual) WriteTree(cmd *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	path := filepath.Join(dir, pageName(cmd)+"."+strconv.Itoa(m.Section))
	if err := os.WriteFile(path, []byte(m.page(cmd)), 0o644); err != nil {
		return fmt.Errorf("write page: %w", err)
	}
	for _, sub := range subcommands(cmd) {
		if err := m.WriteTree(sub, dir); err != nil {
			return err
		}
	}
	return nil
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func subcommands(cmd *cobra.Command) (subs []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			subs = append(subs, sub)
		}
	}
	return subs
}

// page returns a page in man(7) format.
func (m Manual) page(cmd *cobra.Command) string {
	cmd.InitDefaultHelpFlag()
	r := new(roff)
	r.macro(".TH", strings.ToUpper(pageName(cmd)), strconv.Itoa(m.Section), "", cmd.Root().Name()+" "+m.Version, "coordd manual")
	r.WriteString(".nr HY 0\n.nh\n.ad l\n") // disable hyphenation, which breaks searching for and pasting names
	r.macro(".SH", "NAME")
	r.line(pageName(cmd) + " - " + cmd.Short)
	r.macro(".SH", "SYNOPSIS")
	r.literal(strings.Join(synopsis(cmd), "\n"))
	r.macro(".SH", "DESCRIPTION")
	if cmd.Long == "" {
		r.text(cmd.Short + ".")
	}
	r.text(cmd.Long)
	if subs := subcommands(cmd); len(subs) > 0 {
		r.macro(".SH", "COMMANDS")
		for _, sub := range subs {
			r.item(sub.Name(), sub.Short)
		}
	}
	r.flags("OPTIONS", cmd.LocalFlags())
	r.flags("GLOBAL OPTIONS", cmd.InheritedFlags())
	if cmd.Example != "" {
		r.macro(".SH", "EXAMPLES")
		r.literal(cmd.Example)
	}
	if related := m.related(cmd); related != "" {
		r.macro(".SH", "SEE ALSO")
		r.line(related)
	}
	return r.String()
}

// synopsis returns the usage lines of --help.
func synopsis(cmd *cobra.Command) (lines []string) {
	if cmd.Runnable() {
		for line := range strings.SplitSeq(cmd.UseLine(), "\n") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	if cmd.HasAvailableSubCommands() {
		lines = append(lines, cmd.CommandPath()+" [command]")
	}
	return lines
}

// related returns a comma-separated list of the manual pages for cmd's parent and subcommands.
func (m Manual) related(cmd *cobra.Command) string {
	var pages []string
	add := func(c *cobra.Command) { pages = append(pages, fmt.Sprintf("%s(%d)", pageName(c), m.Section)) }
	if cmd.HasParent() {
		add(cmd.Parent())
	}
	for _, sub := range subcommands(cmd) {
		add(sub)
	}
	return strings.Join(pages, ", ")
}

// flags adds a section that lists each flag's help text and default, unless there are no flags.
func (r *roff) flags(title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	r.macro(".SH", title)
	flags.VisitAll(func(f *pflag.Flag) {
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		if flag, usage, ok := strings.Cut(strings.TrimSpace(one.FlagUsages()), "   "); ok {
			r.item(strings.TrimSuffix(flag, "[=true|false]"), strings.TrimSpace(usage))
		}
	})
}
