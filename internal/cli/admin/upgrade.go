package admin

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

func upgradeCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:     "upgrade",
		Short:   "Finish upgrading a cluster that uses --manual-upgrade",
		Example: `  coordctl upgrade finish`,
		Args:    app.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(&cobra.Command{
		Use:   "finish",
		Short: "Switch the cluster to the new state machine version",
		Long: `Switch the cluster to the latest state machine version that all members support.

As long as any node runs with --manual-upgrade, the cluster stays on its old version so
that you can roll back. "coordctl status" reports whether a switch is pending.

The switch enables the new features and cannot be undone, so save a backup first.
Afterwards, older coordd releases cannot run in the cluster or restore its new backups.

Exit codes:

    0  switched, or no switch was pending
    5  rejected by the cluster: a member is down or not upgraded, or permission denied
    6  cluster unavailable
   76  outcome unknown
  124  timed out`,
		Example: `  coordctl snapshot save before-upgrade.backup && coordctl upgrade finish`,
		Args:    app.ArgRange(0, 0),
		RunE:    func(cmd *cobra.Command, _ []string) error { return finishUpgrade(cmd.Context(), a) },
	})
	return group
}

type upgradeJSON struct {
	Previous uint64 `json:"previous_machine_version"`
	Version  uint64 `json:"machine_version"`
}

func finishUpgrade(ctx context.Context, a *app.App) error {
	const action = "upgrade finish"
	var v upgradeJSON
	err := a.RetryAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).FinishUpgrade(ctx, &coordv1.FinishUpgradeRequest{})
		v = upgradeJSON{r.GetPreviousMachineVersion(), r.GetMachineVersion()}
		return err
	})
	if err != nil {
		return app.WithOutcome(err)
	}
	text := fmt.Sprintf("the cluster has switched from version %d to version %d of the state machine", v.Previous, v.Version)
	if v.Previous == v.Version {
		text = fmt.Sprintf("the cluster already uses version %d of the state machine, the latest that its members know", v.Version)
	}
	return a.PrintResult(v, func(t *app.Table) { t.Row(text) })
}

// pendingUpgrade returns advice if a node with --manual-upgrade is holding the cluster at an older state
// machine version. Otherwise it returns "".
func pendingUpgrade(nodes []nodeJSON) string {
	var inUse, latest uint64
	for _, v := range nodes {
		inUse = max(inUse, v.MachineVersion)
		if v.ManualUpgrade {
			latest = max(latest, v.LatestMachineVersion)
		}
	}
	if inUse <= 1 || latest <= inUse { // a new cluster upgrades from version 1 automatically
		return ""
	}
	return fmt.Sprintf("the switch from version %d to version %d of the state machine is pending, so you can still roll back. "+
		"Once all nodes are upgraded, run: coordctl upgrade finish", inUse, latest)
}
