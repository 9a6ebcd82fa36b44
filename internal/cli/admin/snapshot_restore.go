package admin

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/rpcerror"
)

const (
	restoreMessage    = 64 << 10    // bytes per message
	minRestoreTimeout = time.Minute // time for the cluster to restore a fully uploaded backup
	slowestLoad       = 4 << 20     // the slowest expected restore rate, in bytes per second; used to extend the timeout
)

func snapshotRestoreCommand(a *app.App) *cobra.Command {
	var gone bool
	cmd := &cobra.Command{
		Use:   "restore [--old-cluster-gone] FILE",
		Short: "Restore a backup into a new cluster",
		Long: `Verify the backup in FILE and restore it atomically into a new, empty cluster. The restore
is rejected if a client has already opened a session. To keep clients out until the
restore, start all new nodes with coordd --await-restore.

All objects and their contents are restored. The sessions in the backup are closed and
everything they held is released. New fencing tokens are higher than all previous ones.

The new cluster accepts no sessions until the longest lease in the backup has expired.
Until then, clients of the old cluster might still be using their locks. New clients wait
automatically. If all of the old cluster's nodes and clients have stopped, you can pass
--old-cluster-gone to skip this wait. You can also skip it later by running "coordctl
snapshot skip-wait".

--timeout limits how long the upload may stall. The cluster then has one minute, plus four
minutes per GiB, to load the backup. A longer --timeout extends this limit.

Exit codes:

    0  restored
    1  the file is corrupt
    2  invalid usage
    5  rejected by the cluster: not empty, out of space, or clock behind the backup's
    6  cluster unavailable
   76  outcome unknown
  124  timed out`,
		Example: `  coordctl snapshot restore coordd.backup
  coordctl snapshot restore --old-cluster-gone coordd.backup`,
		Args:                  app.ArgRange(1, 1),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == stdio {
				return app.UsageError(cmd, "a backup cannot be restored from standard input because it must be read twice, so save it to a file first")
			}
			return restoreFile(cmd.Context(), a, args[0], gone)
		},
	}
	cmd.Flags().BoolVar(&gone, "old-cluster-gone", false, "accept sessions immediately; safe only if all of the old cluster's nodes and clients have stopped")
	return cmd
}

func snapshotSkipWaitCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "skip-wait",
		Short: "Accept sessions immediately after a restore",
		Long: `Make a restored cluster accept sessions immediately, instead of waiting for the longest
lease in the backup to expire.

Use this command only if all of the old cluster's nodes and clients have stopped.
Otherwise, clients of the old and new clusters might both believe they hold the same lock,
leaving only fencing tokens to protect your data.

Exit codes:

    0  the cluster accepts sessions
    5  rejected by the cluster: permission denied
    6  cluster unavailable
   76  outcome unknown
  124  timed out`,
		Example: `  coordctl snapshot skip-wait`,
		Args:    app.ArgRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			skipped, err := skipRestoreWait(cmd.Context(), a, "snapshot skip-wait")
			if err != nil {
				return err
			}
			if skipped == 0 {
				return a.PrintText("the cluster does not wait after a restore, so there is nothing to skip\n")
			}
			return a.PrintText("sessions are open now, " + skipped.Round(time.Millisecond).String() + " earlier than planned\n")
		},
	}
}

// skipRestoreWait ends the waiting period after a restore, and returns how much of it was left.
func skipRestoreWait(ctx context.Context, a *app.App, action string) (skipped time.Duration, err error) {
	err = a.RetryAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).SkipRestoreWait(ctx, &coordv1.SkipRestoreWaitRequest{})
		skipped = max(skipped, r.GetSkipped().AsDuration()) // an earlier attempt that got no response may have ended the wait
		return err
	})
	return skipped, app.WithOutcome(err)
}

// restoreFile verifies a backup and uploads it to the cluster. If gone is true, the user has confirmed that
// the old cluster and its clients have stopped.
func restoreFile(ctx context.Context, a *app.App, path string, gone bool) error {
	f, err := os.Open(path)
	if err != nil {
		return readFailure("restore", path, err)
	}
	defer f.Close()
	h, size, err := verifyBackup(a, "verifying", f)
	if err != nil {
		return readFailure("restore", path, err)
	}
	out, err := sendBackup(ctx, a, "snapshot restore "+display.Quote(path), f, size)
	if err != nil {
		return err
	}
	wait := out.GetOpensIn().AsDuration()
	var skipping error
	if gone && wait > 0 {
		if _, skipping = skipRestoreWait(ctx, a, "snapshot skip-wait"); skipping == nil {
			wait = 0
		}
	}
	v := restoreJSON{Backup: newBackupJSON(path, h, size), Sessions: out.GetSessionsEnded(),
		Wait: wait.String(), Token: strconv.FormatUint(out.GetTokenFloor(), 10)}
	opens := "sessions can be opened now"
	if wait > 0 {
		opens = "sessions can be opened in " + wait.Round(time.Millisecond).String()
	}
	fmt.Fprintf(a.Stderr, "coordctl: restored %s: %s\ncoordctl: %s ended; new fencing tokens are above %s; %s\n",
		display.Quote(path), v.Backup, display.Plural(int(v.Sessions), "session"), v.Token, opens)
	if a.Output == app.FormatJSON {
		if err := a.PrintResult(v, nil); err != nil {
			return err
		}
	}
	return skipping
}

type restoreJSON struct {
	Backup   backupJSON `json:"backup"`
	Sessions int64      `json:"sessions_ended"`
	Wait     string     `json:"sessions_open_in"`
	Token    string     `json:"token_floor"`
}

// sendBackup uploads a backup for the cluster to restore. If a node receives the whole file but does
// not respond, the restore might have succeeded. A restore is not idempotent, so sendBackup does not
// try another node in that case.
func sendBackup(ctx context.Context, a *app.App, action string, f io.ReaderAt, size int64) (out *coordv1.RestoreSnapshotResponse, err error) {
	unanswered := false
	err = a.WithNodes(func(n *app.Nodes) error {
		return n.Stream(ctx, action, func(ctx context.Context, try *app.Attempt) (err error) {
			out, err = tryRestore(ctx, a, try, io.NewSectionReader(f, 0, size))
			unanswered = try.Final
			return err
		})
	})
	if unanswered {
		err = app.WithOutcome(err)
	}
	return out, err
}

// tryRestore uploads a backup to one node.
func tryRestore(ctx context.Context, a *app.App, try *app.Attempt, f *io.SectionReader) (*coordv1.RestoreSnapshotResponse, error) {
	stream, err := coordv1.NewClusterServiceClient(try.Conn).RestoreSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	progress := a.NewProgress("restoring", f.Size(), display.Size)
	defer progress.End()
	var sent int64
	for buf := make([]byte, restoreMessage); sent < f.Size(); {
		try.Idle.Stop()
		n, err := f.Read(buf)
		if err != nil {
			return nil, err
		}
		try.Idle.Reset(time.Duration(a.Timeout))
		if stream.Send(&coordv1.RestoreSnapshotRequest{Data: buf[:n], FileSize: f.Size()}) != nil {
			break // CloseAndRecv returns the reason
		}
		sent += int64(n)
		progress.Add(int64(n))
	}
	progress.Show("the nodes are loading the backup")
	try.Idle.Reset(max(time.Duration(a.Timeout), minRestoreTimeout+time.Duration(f.Size()/slowestLoad)*time.Second))
	out, err := stream.CloseAndRecv()
	try.Final = sent == f.Size() && rpcerror.ReasonOf(err) == coordv1.Reason_REASON_UNSPECIFIED
	return out, err
}
