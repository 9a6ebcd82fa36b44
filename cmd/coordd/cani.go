package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"coordd.dev/internal/node"
	"coordd.dev/internal/platform/input"
)

const canIHelp = `Check whether a credentials file grants a permission to a principal, and show the deciding rule.
Use this to test a file before you deploy it. To query a cluster, use "coordctl can-i".

VERB is read, acquire or admin. KIND is an object kind, as written in the file. NAME may be
a prefix that ends with *. If NAME is omitted, the check covers all names.

--as works offline. --token-file authenticates a token as a node would, and shows which workload
mapping a JWT matches. It fetches the issuers' keys, so a "kubernetes" issuer works only in a pod.

Exit codes: 0 allowed, 1 denied, 2 invalid file or arguments, or the issuer's keys are unavailable.`

// errAnswerIsNo makes a command exit with exitFailed after it has printed its result.
var errAnswerIsNo = errors.New("no")

func canICommand() *cobra.Command {
	var file, principal, tokenFile string
	cmd := &cobra.Command{
		Use:   "can-i --credentials-file FILE {--as PRINCIPAL | --token-file FILE} VERB KIND [NAME]",
		Short: "Check whether a credentials file grants a permission",
		Long:  canIHelp,
		Example: `  coordd can-i --credentials-file next.json --as deployer acquire lock deploy/prod
  coordd can-i --credentials-file next.json --token-file job.jwt acquire lock deploy/prod`,

		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" || (principal == "") == (tokenFile == "") || len(args) < 2 || len(args) > 3 {
				return &usageError{errors.New("can-i needs --credentials-file, either --as or --token-file, a verb, a kind, and optionally a name")}
			}
			answer, err := askRights(cmd.Context(), file, principal, tokenFile, args[0], strings.Join(args[1:], "/"))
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
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`file` with the token whose permissions to check")
	return cmd
}

func askRights(ctx context.Context, file, principal, tokenFile, verb, resource string) (node.RightsAnswer, error) {
	if tokenFile == "" {
		return node.AskRights(file, principal, verb, resource)
	}
	token, err := input.ReadFile(tokenFile)
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		err = cause.Err // omit the path from the error, because the user might have passed the token instead of a file name
	}
	if err != nil {
		return node.RightsAnswer{}, fmt.Errorf("read --token-file: %w", err)
	}
	return node.AskRightsOfToken(ctx, file, strings.TrimSpace(string(token)), verb, resource)
}
