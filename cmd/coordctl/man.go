package main

import (
	"github.com/spf13/cobra"

	"coordd.dev/cmd/internal/cmdline/manpage"
	"coordd.dev/internal/cli/app"
)

// manCommand returns the command that generates man pages for release packages. It is hidden, because
// users read the pages with man(1).
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "man DIR",
		Short:       "Write the manual pages to a directory",
		Example:     `  coordctl man man1`,
		Hidden:      true,
		Args:        app.ArgRange(1, 1),
		Annotations: map[string]string{app.NeedsNoCluster: ""},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := (manpage.Manual{Section: "1", Version: version}).WriteTree(cmd.Root(), args[0]); err != nil {
				return &app.Failure{Action: "man", Reason: err.Error(), Code: app.ExitFailed}
			}
			return nil
		},
	}
}
