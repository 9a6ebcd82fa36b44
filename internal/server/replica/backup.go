package replica

import (
	"fmt"
	"io"
	"time"

	"coordd.dev/internal/backup"
)

// Loading implements raftstore.Loader.
func (r *Replica) Loading() bool { return r.State().Restoring }

// WriteBackup writes a backup of the current state. The caller passes this node's coordd version and
// the term of the last entry.
func (r *Replica) WriteBackup(to io.Writer, version string, term uint64) (backup.Header, error) {
	snapshot := r.Freeze()
	about := snapshot.Info()
	header := backup.Header{
		Version:       version,
		Cluster:       about.Cluster,
		Index:         about.Index,
		Term:          term,
		Clock:         int64(about.Clock),
		TakenAt:       time.Now().UnixMilli(),
		GreatestToken: uint64(about.Token),
		Sessions:      about.Sessions,
		LongestLease:  about.LongestHold,
		StateHash:     fmt.Sprintf("%016x", about.Hash),
	}
	w, err := backup.NewWriter(to, header)
	if err == nil {
		_, err = snapshot.WriteTo(w)
	}
	if err == nil {
		err = w.Close()
	}
	return header, err
}
