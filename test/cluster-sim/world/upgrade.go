package world

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/raftstore"
)

// An olderMachine makes a cluster start with an earlier state machine version, as if an older release had created it.
// With --manual-upgrade, the cluster keeps that version until the operator finishes the upgrade.
type olderMachine struct {
	watchedMachine
	version uint64
}

// Apply implements raftstore.Machine.
func (m olderMachine) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	if m.State().Version < m.version {
		e.Commands = slices.Clone(e.Commands)
		for i, command := range e.Commands {
			if bytes.Equal(command, machine.AppendCommand(nil, &machine.Upgrade{Version: machine.Version})) {
				e.Commands[i] = machine.AppendCommand(nil, &machine.Upgrade{Version: m.version})
			}
		}
	}
	return m.watchedMachine.Apply(index, e)
}

// firstVersion returns the state machine version of the run's first cluster.
func (p *plan) firstVersion() uint64 { return cmp.Or(p.oldVersion, machine.Version) }

// checkUpgraded returns an error unless the cluster uses the latest state machine version.
func checkUpgraded(ctx context.Context, conn grpc.ClientConnInterface) error {
	return checkVersion(ctx, conn, machine.Version)
}

func checkVersion(ctx context.Context, conn grpc.ClientConnInterface, want uint64) error {
	status, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
	if err == nil && status.GetMachineVersion() != want {
		return fmt.Errorf("the cluster uses version %d instead of %d", status.GetMachineVersion(), want)
	}
	return err
}

func (w *world) finishUpgrade(ctx context.Context, conn grpc.ClientConnInterface) error {
	r, err := coordv1.NewClusterServiceClient(conn).FinishUpgrade(ctx, &coordv1.FinishUpgradeRequest{})
	if err != nil {
		return err
	}
	if r.GetPreviousMachineVersion() == w.plan.oldVersion {
		w.reach(versionSwitched)
	}
	return checkUpgraded(ctx, conn)
}

func (w *world) switchVersion(s *step, _ *server) effect {
	if w.plan.oldVersion == 0 || s.rand.IntN(4) != 0 {
		return effect{}
	}
	return w.operate("finish the upgrade", w.finishUpgrade)
}
