package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

const (
	restoreMessage    = 64 << 10    // bytes in a message
	minRestoreTimeout = time.Minute // for the cluster to restore the backup, once it has all of it
	slowestLoad       = 4 << 20     // bytes of the backup for which the cluster gets another second
)

func snapshotRestoreCommand(a *app.App) *cobra.Command {
	var gone bool
	cmd := &cobra.Command{
		Use:   "restore [--old-cluster-gone] FILE",
		Short: "Restore a backup into a new cluster",
		Long: `Restore the backup in FILE into a new, empty cluster. coordctl verifies the backup
first. Either all of it is restored, or nothing.

The new cluster has all objects and their content. The sessions of the backup have
ended, and everything that they held is free. New fencing tokens are higher than all old
ones.

Clients of the old cluster may still believe that they hold a lock. The new cluster
therefore opens no sessions until the longest lease in the backup must be over; clients
wait by themselves. If no node and no client of the old cluster is running any more,
--old-cluster-gone opens sessions at once. You can also do that later, with coordctl
snapshot skip-wait.

A cluster is no longer new once a session was opened. To prevent that before the
restore, start the nodes with coordd --await-restore. --timeout limits how long the
cluster may be silent. After it has received the backup, it has at least a minute, and
four more for each GiB.

Exit codes:

    0  restored
    1  the file is damaged, or the outcome is unknown
    2  wrong command line
    5  the cluster is not empty, has no room, or its clock is behind that of the backup
    6  no node answers
  124  timeout`,
		Example: `  coordctl snapshot restore coordd.backup
  coordctl snapshot restore --old-cluster-gone coordd.backup`,
		Args:                  app.ArgRange(1, 1),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == stdio {
				return app.UsageError(cmd, "a backup cannot be restored from the standard input, because it is read twice: save it to a file")
			}
			return restoreFile(cmd.Context(), a, args[0], gone)
		},
	}
	cmd.Flags().BoolVar(&gone, "old-cluster-gone", false, "open sessions at once, because no node and no client of the old cluster is running any more")
	return cmd
}

func snapshotSkipWaitCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "skip-wait",
		Short: "Open sessions at once after a restore",
		Long: `Open sessions at once after a restore, instead of waiting until the longest lease in the
backup must be over.

Do this only if no node and no client of the old cluster is running any more. Otherwise
a client of the old cluster and one of the new cluster may both believe that they hold
the same lock, and only the fencing token protects the data.

Exit codes:

    0  sessions are open
    5  refused, because a member runs an older coordd
    6  no node answers
  124  timeout`,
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

// skipRestoreWait ends the wait after a restore, and returns how long it would have lasted.
func skipRestoreWait(ctx context.Context, a *app.App, action string) (skipped time.Duration, err error) {
	err = callUntilAnswered(ctx, a, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewClusterServiceClient(conn).SkipRestoreWait(ctx, &coordv1.SkipRestoreWaitRequest{})
		skipped = max(skipped, r.GetSkipped().AsDuration()) // an attempt without an answer may have skipped it
		return err
	})
	return skipped, err
}

// restoreFile verifies a backup and sends it to the cluster. gone says that the old cluster and its
// clients do not run any more.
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
	out, err := sendBackup(ctx, a, "snapshot restore "+humanize.Quote(path), f, size)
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
		humanize.Quote(path), v.Backup, humanize.Plural(int(v.Sessions), "session"), v.Token, opens)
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

// sendBackup sends a backup to one node after the other, until one knows the leader. A node that does
// not know it has restored nothing.
func sendBackup(ctx context.Context, a *app.App, action string, f io.ReadSeeker, size int64) (*coordv1.RestoreSnapshotResponse, error) {
	n, err := a.OpenNodes()
	if err != nil {
		return nil, err
	}
	defer n.Close()
	if err := n.CheckCluster(ctx, action); err != nil {
		return nil, err
	}
	for left := n.Len(); ; left-- {
		conn, err := n.Conn()
		if err != nil {
			return nil, err
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, &app.Failure{Action: action, Reason: err.Error(), Code: app.ExitFailed}
		}
		out, sent, err := tryRestore(ctx, a, conn, f, size)
		if err == nil {
			return out, nil
		}
		maybeDone := sent && app.MayHaveHappened(err)
		if left == 1 || maybeDone || !app.AnotherNodeMayHelp(err) {
			fail := backupError(action, n.String(), err)
			fail.MaybeDone = maybeDone
			return nil, app.WithOutcomeHint(fail)
		}
		n.Advance()
	}
}

// tryRestore sends a backup to one node. sent reports whether the node may have all of it.
func tryRestore(ctx context.Context, a *app.App, conn grpc.ClientConnInterface, f io.Reader, size int64) (out *coordv1.RestoreSnapshotResponse, sent bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := newStallTimer(time.Duration(a.Timeout), cancel)
	stream, err := coordv1.NewClusterServiceClient(conn).RestoreSnapshot(ctx)
	stall.stop()
	if err != nil {
		return nil, false, stallError(ctx, err)
	}
	progress := a.NewProgress("restoring", size, humanize.Size)
	defer progress.End()
	for buf := make([]byte, restoreMessage); ; {
		n, err := f.Read(buf)
		if errors.Is(err, io.EOF) {
			sent = true
			break
		}
		if err != nil {
			return nil, false, err
		}
		_, _ = progress.Write(buf[:n]) // never fails
		stall.start()
		err = stream.Send(&coordv1.RestoreSnapshotRequest{Data: buf[:n], FileSize: size})
		stall.stop()
		if err != nil {
			break // CloseAndRecv returns the reason
		}
	}
	progress.Show("the nodes load the backup")
	stall = newStallTimer(max(time.Duration(a.Timeout), minRestoreTimeout+time.Duration(size/slowestLoad)*time.Second), cancel)
	defer stall.stop()
	out, err = stream.CloseAndRecv()
	return out, sent, stallError(ctx, err)
}

// A stallTimer cancels a stream if the other side is silent for too long. Stop it while coordctl is
// busy itself.
type stallTimer struct {
	timer *time.Timer
	limit time.Duration
}

var errStalled = errors.New("no answer in time")

// newStallTimer returns a timer that runs already.
func newStallTimer(limit time.Duration, cancel context.CancelCauseFunc) *stallTimer {
	return &stallTimer{time.AfterFunc(limit, func() { cancel(errStalled) }), limit}
}

func (t *stallTimer) start() { t.timer.Reset(t.limit) }

func (t *stallTimer) stop() { t.timer.Stop() }

// stallError returns err, or an error that says so if a stallTimer canceled ctx.
func stallError(ctx context.Context, err error) error {
	if err != nil && !errors.Is(err, io.EOF) && errors.Is(context.Cause(ctx), errStalled) {
		return status.Error(codes.DeadlineExceeded, errStalled.Error())
	}
	return err
}
