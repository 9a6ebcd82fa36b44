package manpage

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// preamble keeps groff from hyphenating words, stretching lines and using typographic variants of characters. Users
// could not search for the result, or paste it into a shell.
const preamble = ".nr HY 0\n.nh\n.ad l\n.char - \\-\n.char ' \\(aq\n.char ` \\(ga\n.char ^ \\(ha\n.char ~ \\(ti\n"

// A Manual is what all pages of a program have in common.
type Manual struct {
	Section string // 1 for commands, 8 for daemons
	Version string // of the program, for the footer
}

// WriteTree writes a page for cmd and one for each subcommand to a directory, which it creates. Their
// names are like coordctl-lock.1. It leaves out hidden commands, and the command help. It modifies the
// commands' help text.
func (m Manual) WriteTree(cmd *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	if err := m.writePage(cmd, dir); err != nil {
		return fmt.Errorf("write page: %w", err)
	}
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := m.WriteTree(sub, dir); err != nil {
			return err
		}
	}
	return nil
}

func (m Manual) writePage(cmd *cobra.Command, dir string) error {
	toMarkdown(cmd)
	cmd.DisableAutoGenTag = true
	header := &doc.GenManHeader{Section: m.Section, Date: new(time.Time), Source: cmd.Root().Name() + " " + m.Version, Manual: "coordd manual"}
	var page strings.Builder
	if err := doc.GenMan(cmd, header, &page); err != nil {
		return err
	}
	text := strings.NewReplacer(
		`"Jan 0001"`, `""`, // cobra/doc always prints a date, but the pages must be the same in every build
		".SH NAME\n", preamble+".SH NAME\n",
		"\n\t", "\n.in +7n\n", // it puts a tab before a flag's help text, which roff would join to the flag's line
	).Replace(page.String())
	name := strings.ReplaceAll(cmd.CommandPath(), " ", "-") + "." + m.Section
	return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644)
}
