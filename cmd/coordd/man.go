package main

import (
	"errors"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cmdline/manpage"
)

// manCommand writes the manual pages for packages. It is hidden, because users read the pages with man.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write the manual pages to a directory",
		Example: "  coordd man man8",
		Hidden:  true,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return &usageError{errors.New("man: expected one directory")}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			for _, c := range append(root.Commands(), root) {
				if f := c.Flags().Lookup("name"); f != nil {
					f.DefValue = "" // this machine's name must not get into a package
					f.Usage += " (default: the host name)"
				}
			}
			return manpage.Manual{Section: 8, Version: version}.WriteTree(root, args[0])
		},
	}
}
