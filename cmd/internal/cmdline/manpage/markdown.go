package manpage

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	markup       = regexp.MustCompile("[-\\\\`*_[#+.:|&<>]")
	indentedText = regexp.MustCompile(`(?m)(^ .*\n)+`)
)

// toMarkdown rewrites the help text of cmd and of its own flags, so that cobra/doc prints it as --help does.
func toMarkdown(cmd *cobra.Command) {
	cmd.Use = strings.NewReplacer("*", `\*`, "\n  ", "  \n").Replace(cmd.Use) // two spaces end a line
	cmd.Long = paragraphs(cmp.Or(cmd.Long, cmd.Short+"."))
	cmd.Short = escape(cmd.Short)
	if cmd.HasAvailableSubCommands() {
		cmd.Use += " [command]"
		cmd.Long += "\n# COMMANDS\n"
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			cmd.Long += "**" + sub.Name() + "**\n: " + escape(sub.Short) + "\n\n"
		}
	}
	cmd.InitDefaultHelpFlag()
	cmd.LocalFlags().VisitAll(describeFlag)
}

// describeFlag moves a flag's default into its help text. cobra/doc then shows the name of the value, such as
// DUR, in place of the default.
func describeFlag(f *pflag.Flag) {
	one := pflag.NewFlagSet("", pflag.ContinueOnError)
	one.AddFlag(f)
	_, usage, _ := strings.Cut(strings.TrimSpace(one.FlagUsages()), "   ")
	value, _ := pflag.UnquoteUsage(f)
	f.DefValue, f.Usage = cmp.Or(value, "true|false"), escape(strings.TrimSpace(usage))
}

// paragraphs converts plain text to Markdown. Indented lines become code blocks.
func paragraphs(text string) string {
	var out strings.Builder
	text = strings.ReplaceAll(text, "\t", "    ") + "\n"
	end := 0
	for _, block := range indentedText.FindAllStringIndex(text, -1) {
		out.WriteString(escape(text[end:block[0]]) + "\n```\n" + text[block[0]:block[1]] + "```\n")
		end = block[1]
	}
	return out.String() + escape(text[end:])
}

func escape(text string) string { return markup.ReplaceAllString(text, `\$0`) }
