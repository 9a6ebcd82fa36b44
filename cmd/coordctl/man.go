package main

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cmdline/manpage"
)

// manCommand writes the manual pages for packages. It is hidden, because users read the pages with man.
func (a *app) manCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "man DIR",
		Short:       "Write the manual pages to a directory",
		Example:     `  coordctl man man1`,
		Hidden:      true,
		Args:        argRange(1, 1),
		Annotations: map[string]string{needsNoCluster: ""},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := (manpage.Manual{Section: 1, Version: version}).WriteTree(cmd.Root(), args[0]); err != nil {
				return &failure{action: "man", reason: err.Error(), code: exitFailed}
			}
			return nil
		},
	}
}
