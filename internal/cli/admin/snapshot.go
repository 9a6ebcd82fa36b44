package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/backup"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/rpc/rpcerror"
)

func snapshotCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:   "snapshot",
		Short: "Save, inspect and restore backups",
		Example: `  coordctl snapshot save coordd.backup
  coordctl snapshot inspect coordd.backup
  coordctl snapshot restore coordd.backup`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(snapshotSaveCommand(a), snapshotRestoreCommand(a), snapshotSkipWaitCommand(a), snapshotInspectCommand(a))
	return group
}

// stdio is the file name that means standard input or standard output.
const stdio = "-"

func snapshotInspectCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a backup and summarize its contents",
		Long: `Verify the backup in FILE, then print the cluster it came from and a summary of its
contents. If FILE is -, read from standard input.

Exit codes: 0 valid backup, 1 corrupt or unreadable backup, 2 invalid usage.`,
		Example: `  coordctl snapshot inspect coordd.backup
  coordctl snapshot inspect -o json coordd.backup`,
		Args:                  app.ArgRange(1, 1),
		DisableFlagsInUseLine: true,
		RunE: func(_ *cobra.Command, args []string) error {
			from := a.Stdin
			if args[0] != stdio {
				file, err := os.Open(args[0])
				if err != nil {
					return readFailure("inspect", args[0], err)
				}
				defer file.Close()
				from = file
			}
			return inspectBackup(a, args[0], from)
		},
	}
}

func inspectBackup(a *app.App, name string, from io.Reader) error {
	h, size, err := verifyBackup(a, "verifying", from)
	if err != nil {
		return readFailure("inspect", name, err)
	}
	v := newBackupJSON(name, h, size)
	return a.PrintResult(v, func(t *app.Table) {
		t.Row("CLUSTER", v.Cluster)
		t.Row("TAKEN", v.Taken)
		t.Row("LOG INDEX", v.Index+" of term "+v.Term)
		t.Row("CLUSTER CLOCK", v.Clock)
		t.Row("SESSIONS", strconv.FormatInt(v.Sessions, 10))
		t.Row("SESSIONS OPEN", v.Wait+" after a restore")
		t.Row("GREATEST TOKEN", v.Token)
		t.Row("STATE HASH", v.Hash)
		t.Row("COORDD", display.Quote(v.Version))
		t.Row("SIZE", display.Size(v.Bytes))
	})
}

// verifyBackup is like backup.Inspect, but displays its progress.
func verifyBackup(a *app.App, verb string, from io.Reader) (backup.Header, int64, error) {
	p := a.NewProgress(verb, 0, display.Size)
	defer p.End()
	if file, ok := from.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			p.Total = info.Size()
		}
	}
	return backup.Inspect(io.TeeReader(from, p))
}

// backupJSON describes a verified backup.
type backupJSON struct {
	File     string `json:"file"`
	Bytes    int64  `json:"bytes"`
	Cluster  string `json:"cluster_id"`
	Taken    string `json:"taken"`
	Index    string `json:"log_index"`
	Term     string `json:"term"`
	Clock    string `json:"cluster_clock"`
	Sessions int64  `json:"sessions"`
	Wait     string `json:"sessions_open_in"`
	Token    string `json:"greatest_token"`
	Hash     string `json:"state_hash"`
	Version  string `json:"coordd_version"`
}

func newBackupJSON(name string, h backup.Header, size int64) backupJSON {
	return backupJSON{
		File:     name,
		Bytes:    size,
		Cluster:  display.Sanitize(h.Cluster),
		Taken:    time.UnixMilli(h.TakenAt).UTC().Format(time.RFC3339),
		Index:    strconv.FormatUint(h.Index, 10),
		Term:     strconv.FormatUint(h.Term, 10),
		Clock:    time.Duration(h.Clock).String(),
		Sessions: h.Sessions,
		Wait:     time.Duration(h.LongestLease).String(),
		Token:    strconv.FormatUint(h.GreatestToken, 10),
		Hash:     display.Sanitize(h.StateHash),
		Version:  h.Version,
	}
}

func (v backupJSON) String() string {
	return fmt.Sprintf("%s of cluster %s at log index %s, taken %s, with %s", display.Size(v.Bytes), v.Cluster, v.Index, v.Taken,
		display.Plural(int(v.Sessions), "session"))
}

// readFailure converts an error from reading a backup into a Failure.
func readFailure(verb, name string, err error) error {
	f := &app.Failure{Action: "snapshot " + verb + " " + display.Quote(name), Reason: display.Sanitize(err.Error()), Code: app.ExitFailed}
	switch {
	case errors.Is(err, backup.ErrDamaged):
		f.Hint = "use another backup"
	case errors.Is(err, backup.ErrNewer):
		f.Hint = "use a newer coordctl, and restore the backup with a newer coordd"
	}
	return f
}

// writeFailure converts an error from writing a backup into a Failure.
func writeFailure(name string, err error) error {
	f := &app.Failure{Action: "snapshot save " + display.Quote(name), Reason: display.Sanitize(err.Error()), Code: app.ExitFailed}
	switch {
	case errors.Is(err, durable.ErrNotRegular):
		f.Hint = "name a regular file, such as a link's target, or pass - to write to standard output"
	case errors.Is(err, fs.ErrExist):
		f.Reason, f.Hint = "the file already exists", "choose another name, or pass --force"
	}
	return f
}

func snapshotSaveCommand(a *app.App) *cobra.Command {
	var force bool
	var req coordv1.SaveSnapshotRequest
	cmd := &cobra.Command{
		Use:   "save [--force] FILE",
		Short: "Back up the cluster's state to a file",
		Long: `Back up the cluster's entire state to FILE, or to standard output if FILE is -. The backup
includes every change acknowledged before the command started. You can take a backup at
any time without interrupting clients. For scheduled backups, see coordd --backup-dir.

coordctl writes to a temporary file next to FILE, and renames it once the backup has been
verified and synced to disk. FILE must not be a symbolic link, a pipe or a device. The
download fails if no data arrives for the duration of --timeout.

Exit codes:

    0  saved
    1  the backup could not be written or was corrupted in transit
    2  invalid usage
    5  rejected by the cluster
    6  cluster unavailable
  124  timed out`,
		Example: `  coordctl snapshot save coordd.backup
  coordctl snapshot save --force coordd.backup
  coordctl snapshot save - | gzip > coordd.backup.gz`,
		Args:                  app.ArgRange(1, 1),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == stdio {
				return saveToStdout(cmd.Context(), a, &req)
			}
			return saveToFile(cmd.Context(), a, &req, args[0], force)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "overwrite FILE if it exists")
	cmd.Flags().BoolVar(&req.Stale, "stale", false, "accept the state in the memory of a node that has lost its data directory, which may be out of date")
	return cmd
}

// saveToStdout writes a backup to standard output, verifying it along the way. Corruption is detected only
// after the data has been written, so a script must check the exit code.
func saveToStdout(ctx context.Context, a *app.App, req *coordv1.SaveSnapshotRequest) error {
	return receiveBackup(ctx, a, req, stdio, func(r io.Reader) error {
		h, size, err := verifyBackup(a, "saving", io.TeeReader(r, a.ResultWriter()))
		if err == nil {
			fmt.Fprintf(a.Stderr, "coordctl: saved %s\n", newBackupJSON(stdio, h, size))
		}
		return err
	})
}

func saveToFile(ctx context.Context, a *app.App, req *coordv1.SaveSnapshotRequest, path string, force bool) error {
	f, err := durable.Create(path, force)
	if err != nil {
		return writeFailure(path, err)
	}
	defer f.Close()
	return receiveBackup(ctx, a, req, path, func(r io.Reader) error { return writeBackup(a, f, path, r) })
}

func writeBackup(a *app.App, f *durable.File, path string, r io.Reader) error {
	verifying := a.NewProgress("verifying", 0, display.Size)
	h, size, err := backup.Save(f, func(w io.Writer) (err error) {
		verifying.Total, err = io.Copy(w, io.TeeReader(r, a.NewProgress("saving", 0, display.Size)))
		return err
	}, verifying)
	verifying.End()
	if err != nil {
		return err
	}
	v := newBackupJSON(path, h, size)
	fmt.Fprintf(a.Stderr, "coordctl: saved %s: %s\n", display.Quote(path), v)
	if a.Output == app.FormatJSON {
		return a.PrintResult(v, nil)
	}
	return nil
}

// receiveBackup downloads a backup and calls save to write it to path. It calls save at most once:
// after the first bytes arrive, the download can no longer fail over to another node.
func receiveBackup(ctx context.Context, a *app.App, req *coordv1.SaveSnapshotRequest, path string, save func(io.Reader) error) error {
	receive := func(ctx context.Context, try *app.Attempt) error {
		stream, err := coordv1.NewClusterServiceClient(try.Conn).SaveSnapshot(ctx, req)
		r := &saveReader{stream: stream, idle: try.Idle, timeout: time.Duration(a.Timeout), err: err}
		if _, err := r.Read(nil); err != nil {
			return err
		}
		try.Final = true
		switch err := save(r); {
		case err == nil, errors.As(err, new(*app.Failure)), errors.As(err, new(app.ExitCode)):
			return err
		case r.err != nil && !errors.Is(r.err, io.EOF):
			return r.err
		default:
			return writeFailure(path, err)
		}
	}
	err := a.WithNodes(func(n *app.Nodes) error { return n.Stream(ctx, "snapshot save "+display.Quote(path), receive) })
	if f, ok := errors.AsType[*app.Failure](err); ok && rpcerror.ReasonOf(f.Err) == coordv1.Reason_REASON_NO_LEADER {
		f.Hint = "try again; if data directories were deleted, keep their nodes running and pass --stale; " +
			"if a majority of nodes is permanently lost, back up a surviving node's data directory with coordd snapshot"
	}
	return err
}

// A saveReader reads a backup from a node.
type saveReader struct {
	stream   grpc.ServerStreamingClient[coordv1.SaveSnapshotResponse]
	idle     *time.Timer // runs only during Recv, so that a slow local disk causes no timeout
	timeout  time.Duration
	buffered []byte
	err      error // the error from the last Recv
}

// Read implements io.Reader. It blocks until data is available, even if b is empty.
func (r *saveReader) Read(b []byte) (int, error) {
	for len(r.buffered) == 0 && r.err == nil {
		r.idle.Reset(r.timeout)
		m, err := r.stream.Recv()
		r.idle.Stop()
		r.buffered, r.err = m.GetData(), err
	}
	n := copy(b, r.buffered)
	r.buffered = r.buffered[n:]
	return n, r.err
}
