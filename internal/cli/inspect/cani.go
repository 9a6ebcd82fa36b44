package inspect

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

const canIHelp = `Check whether you are allowed to perform an action. The output is "yes" or "no", followed
by the deciding rule from the leader's credentials file. If your token is a JWT, the output
also shows which workload mapping it matches.

VERB is read, acquire or admin. KIND is an object kind, "session", "cluster", or * for all
object kinds. NAME may be a prefix ending in *, and defaults to all names. The KIND/NAME
form used in error messages is also accepted.

--as requires admin permission on the cluster. To test a credentials file before deploying
it, use "coordd can-i".

Exit codes: 0 yes, 1 no, 2 invalid usage, 5 rejected by the cluster.`

func canICommand(a *app.App) *cobra.Command {
	req := new(coordv1.CheckRightRequest)
	cmd := &cobra.Command{
		Use:   "can-i [--as PRINCIPAL] VERB KIND [NAME]",
		Short: "Check whether an action is allowed",
		Long:  canIHelp,
		Example: `  coordctl can-i acquire lock deploy/prod
  coordctl can-i read map 'billing/*'
  coordctl can-i --as deployer admin cluster`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(2, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("as") && req.GetPrincipal() == "" {
				return app.UsageError(cmd, "--as is empty")
			}
			if r, err := app.ParseResource(args[1]); err == nil {
				args[1] = r.Name
			}
			req.Verb, req.Resource = args[0], strings.Join(args[1:], "/")
			return checkRight(a, cmd, req)
		},
	}
	cmd.Flags().StringVar(&req.Principal, "as", "", "check the permissions of `PRINCIPAL` instead of your own")
	return cmd
}

func checkRight(a *app.App, cmd *cobra.Command, req *coordv1.CheckRightRequest) error {
	var r *coordv1.CheckRightResponse
	var code codes.Code
	err := a.CallAnyNode(cmd.Context(), "can-i", func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		r, err = coordv1.NewInspectServiceClient(conn).CheckRight(ctx, req)
		code = status.Code(err)
		return err
	})
	switch {
	case code == codes.InvalidArgument:
		return app.UsageError(cmd, app.AsFailure(err).Reason)
	case err != nil:
		return err
	case a.Output == app.FormatJSON:
		err = a.PrintResult(struct {
			Allowed   bool   `json:"allowed"`
			Principal string `json:"principal"`
			Reason    string `json:"reason"`
			Rule      string `json:"rule,omitempty"`
			Line      int32  `json:"line,omitempty"`
		}{r.GetAllowed(), r.GetPrincipal(), r.GetReason(), r.GetRule(), r.GetLine()}, nil)
	default:
		err = a.PrintText(display.Decision(r.GetAllowed(), r.GetReason(), r.GetRule(), int(r.GetLine())))
	}
	if err == nil && !r.GetAllowed() {
		return app.ExitCode(app.ExitFailed)
	}
	return err
}
