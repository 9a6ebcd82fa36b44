package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	coordv1 "coordd.dev/api/coord/v1"
)

// registerFlagCompletions tells cobra what to offer for the values of flags. The placeholder in the help
// text says what a value is: a file, a channel, or something that only the user knows.
func (a *app) registerFlagCompletions(cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if _, exists := cmd.GetFlagCompletionFunc(f.Name); exists {
			return
		}
		complete := cobra.NoFileCompletions
		placeholder, _ := pflag.UnquoteUsage(f)
		switch strings.ToLower(placeholder) {
		case "file", "directory", "dir":
			return // the shell completes files
		case "channel":
			complete = func(cmd *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
				return a.completeArgument([]nameSource{objectsOf(coordv1.Kind_KIND_CHAN)})(cmd, nil, prefix)
			}
		case "id":
			if f.Name == "session" {
				complete = func(cmd *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
					return a.completeArgument([]nameSource{sessionNames})(cmd, nil, prefix)
				}
			}
		case "format":
			complete = completeFormat
		}
		_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // fails only for an unknown flag, or the second time
	})
	for _, sub := range cmd.Commands() {
		a.registerFlagCompletions(sub)
	}
}

// completeFormat offers the formats of -o that a command has.
func completeFormat(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	formats := []string{formatTable, formatJSON}
	if _, ok := cmd.Annotations[supportsWide]; ok {
		formats = append(formats, formatWide)
	}
	if _, ok := cmd.Annotations[supportsDot]; ok {
		formats = append(formats, formatDot)
	}
	return formats, cobra.ShellCompDirectiveNoFileComp
}
