package replica

import (
	"fmt"
	"io"
	"time"

	"coordd.dev/internal/backup"
	"coordd.dev/internal/core/machine"
)

// WriteBackup writes a backup of the present state. version is that of this coordd, term that of
// the last entry.
func (r *Replica) WriteBackup(w io.Writer, version string, term uint64) (backup.Header, error) {
	return WriteBackup(w, r.Freeze(), version, term)
}

// WriteBackup writes a backup of a snapshot.
func WriteBackup(to io.Writer, snapshot *machine.Snapshot, version string, term uint64) (backup.Header, error) {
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
