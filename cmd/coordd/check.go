package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/internal/node"
)

const checkHelp = `Check the settings of a node without starting it, and print all faults and warnings.

The command takes the flags, the environment and the file of --config as "coordd serve"
does. It also reads the certificates, keys and credentials that they name, so run it as
the user of the node. It opens no port, writes nothing, and leaves the data directory
alone, so the node may be running.

Exit codes:

  0  no faults
  1  warnings, with --strict
  2  faults, or a wrong command line`

// errFaultySettings ends coordd check with exitUsage, as the settings would end a node.
var errFaultySettings = errors.New("the settings have faults")

func checkCommand(environ []string) *cobra.Command {
	var cfg node.Config
	var strict bool
	settings := pflag.NewFlagSet("", pflag.ContinueOnError) // without --strict, which a node would refuse in its file
	cfg.AddFlags(settings)
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check settings, certificates and credentials without starting a node",
		Long:  checkHelp,
		Example: `  coordd check --config /etc/coordd/coordd.json && systemctl restart coordd
  coordd check --strict --credentials-file credentials.json`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, out := cfg.Check(settings, environ), cmd.OutOrStdout()
			for _, fault := range found.Faults {
				fmt.Fprintln(out, "fault:", &usageError{fault})
			}
			for _, warning := range found.Warnings {
				fmt.Fprintln(out, "warning:", warning)
			}
			switch {
			case len(found.Faults) > 0:
				return errFaultySettings
			case strict && len(found.Warnings) > 0:
				return errors.New("the settings have warnings, which --strict does not allow")
			}
			fmt.Fprintln(out, "the settings have no faults")
			return nil
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().BoolVar(&strict, "strict", false, "also fail if there are warnings")
	cmd.Flags().AddFlagSet(settings)
	return cmd
}
