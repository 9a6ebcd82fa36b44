package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

// registerFlagCompletions registers the completion functions for flag values. It infers a value's type
// from the placeholder in the flag's help text: a file, a channel, or free-form input that cannot be
// completed.
func registerFlagCompletions(a *app.App, cmd *cobra.Command) {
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
			complete = completeValue(a, objectsOf(coordv1.Kind_KIND_CHAN))
		case "prefix":
			complete = completeValue(a, prefixes)
		case "ip":
			complete = completeValue(a, clientsBy((*coordv1.ClientUsage).GetHost))
		case "name":
			if f.Name == "principal" {
				complete = completeValue(a, clientsBy((*coordv1.ClientUsage).GetPrincipal))
			}
		case "id":
			if f.Name == "session" {
				complete = completeValue(a, sessionNames)
			}
		case "format":
			complete = completeFormat
		}
		_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // fails only if the flag is unknown or already registered
	})
	for _, sub := range cmd.Commands() {
		registerFlagCompletions(a, sub)
	}
}

// completeValue returns the function that completes the value of a flag.
func completeValue(a *app.App, source nameSource) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return completeArgument(a, []nameSource{source})(cmd, nil, prefix)
	}
}

// completeFormat offers the -o formats that a command supports.
func completeFormat(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	formats := []string{app.FormatTable, app.FormatJSON}
	if _, ok := cmd.Annotations[app.SupportsWide]; ok {
		formats = append(formats, app.FormatWide)
	}
	if _, ok := cmd.Annotations[app.SupportsDot]; ok {
		formats = append(formats, app.FormatDot)
	}
	return formats, cobra.ShellCompDirectiveNoFileComp
}
