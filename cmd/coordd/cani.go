package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"coordd.dev/internal/node"
)

const canIHelp = `Check whether a credentials file grants a permission to a principal, and show the deciding rule.
Use this to test a file offline before you deploy it. To query a cluster, use "coordctl can-i".

VERB is read, acquire or admin. KIND is an object kind, as written in the file. NAME may be
a prefix that ends with *. If NAME is omitted, the check covers all names.

Exit codes: 0 allowed, 1 denied, 2 invalid file or arguments.`

// errAnswerIsNo ends a command that has printed its answer.
var errAnswerIsNo = errors.New("no")

func canICommand() *cobra.Command {
	var file, principal string
	cmd := &cobra.Command{
		Use:     "can-i --credentials-file FILE --as PRINCIPAL VERB KIND [NAME]",
		Short:   "Check whether a credentials file grants a permission",
		Long:    canIHelp,
		Example: "  coordd can-i --credentials-file next.json --as deployer acquire lock deploy/prod",

		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" || principal == "" || len(args) < 2 || len(args) > 3 {
				return &usageError{errors.New("can-i needs --credentials-file, --as, a verb, a kind, and optionally a name")}
			}
			answer, err := node.AskRights(file, principal, args[0], strings.Join(args[1:], "/"))
			if err != nil {
				return &usageError{err}
			}
			for _, warning := range answer.Warnings {
				fmt.Fprintf(cmd.ErrOrStderr(), "coordd: warning: %s: %s\n", file, warning)
			}
			fmt.Fprint(cmd.OutOrStdout(), answer.Text)
			if !answer.Allowed {
				return errAnswerIsNo
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&file, "credentials-file", "", "credentials `file` to check")
	cmd.Flags().StringVar(&principal, "as", "", "`principal` whose permissions to check")
	return cmd
}
