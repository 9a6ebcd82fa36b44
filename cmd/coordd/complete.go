package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// registerCompletions registers shell completions for flag values. The placeholder in a flag's help
// text either lists the possible values or says that the value is a file.
func registerCompletions(cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		complete := cobra.NoFileCompletions
		switch placeholder, _ := pflag.UnquoteUsage(f); {
		case placeholder == "file", placeholder == "directory":
			return // the shell completes files
		case strings.Contains(placeholder, "|"):
			complete = cobra.FixedCompletions(strings.Split(placeholder, "|"), cobra.ShellCompDirectiveNoFileComp)
		}
		_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // fails only if the flag is unknown or already registered
	})
	for _, sub := range cmd.Commands() {
		registerCompletions(sub)
	}
}
