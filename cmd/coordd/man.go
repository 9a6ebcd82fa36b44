package main

import (
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/cmd/internal/cmdline/manpage"
)

// manCommand returns the command that generates man pages for release packages. It is hidden, because users read the
// pages with man(1).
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
				hideHostName(c.Flags())
			}
			return manpage.Manual{Section: "8", Version: version}.WriteTree(root, args[0])
		},
	}
}

// hideHostName replaces the default of --name with a description, so that generated pages are the same on every machine.
func hideHostName(flags *pflag.FlagSet) {
	if f := flags.Lookup("name"); f != nil {
		f.DefValue = ""
		f.Usage += " (default: the host name)"
	}
}
