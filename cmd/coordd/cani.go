package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"coordd.dev/internal/node"
)

const canIHelp = `Say whether a credentials file gives a principal a right, and which rule decides that.
It needs no node, so you can test a file before you deploy it. "coordctl can-i" asks a cluster.

VERB is read, acquire or admin. KIND is a kind as in the file. NAME may be a prefix that ends
with *. Without it, the question is about all names.

Exit codes: 0 yes, 1 no, 2 the file or the question is faulty.`

// errAnswerIsNo ends a command that has printed its answer.
var errAnswerIsNo = errors.New("no")

func canICommand() *cobra.Command {
	var file, principal string
	cmd := &cobra.Command{
		Use:     "can-i --credentials-file FILE --as PRINCIPAL VERB KIND [NAME]",
		Short:   "Say whether a credentials file gives a principal a right",
		Long:    canIHelp,
		Example: "  coordd can-i --credentials-file next.json --as deployer acquire lock deploy/prod",

		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" || principal == "" || len(args) < 2 || len(args) > 3 {
				return &usageError{errors.New("can-i needs --credentials-file, --as, a verb, a kind, and perhaps a name")}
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
	cmd.Flags().StringVar(&file, "credentials-file", "", "the `file` to ask")
	cmd.Flags().StringVar(&principal, "as", "", "the `principal` to ask about")
	return cmd
}
