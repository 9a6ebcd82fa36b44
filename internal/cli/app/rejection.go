package app

import (
	"crypto/rand"
	"os"
	"path/filepath"

	"coordd.dev/internal/core"
)

// A job that fails because the cluster is full does not use up an attempt, provided that its failure reason says so
// (rule E11). A script, however, reports only an exit code. Therefore, if the cluster rejects a coordctl command
// inside the script, that command writes the rejection to a file. The worker adds the file's contents to the failure
// reason.

// envRejectionFile is the environment variable that holds the path of the rejection file.
const envRejectionFile = "COORD_REJECTION_FILE"

// A RejectionFile is the path at which nested commands report that the cluster is full.
type RejectionFile string

// NewRejectionFile returns a path that others cannot guess. It does not create the file.
func NewRejectionFile() RejectionFile {
	return RejectionFile(filepath.Join(os.TempDir(), "coordctl-rejection-"+rand.Text()))
}

// Env returns the environment variable that passes the path to a command.
func (f RejectionFile) Env() string { return envRejectionFile + "=" + string(f) }

// Take removes the file and returns its contents, or "" if no command has been rejected.
func (f RejectionFile) Take() string {
	text, err := os.ReadFile(string(f))
	if err == nil {
		_ = os.Remove(string(f)) // a leftover file is harmless, because each attempt has its own path
	}
	return string(text)
}

// reportRejection tells the worker that started this process, if any, that the cluster is full.
func (a *App) reportRejection(f *Failure) {
	path := a.Getenv(envRejectionFile)
	if path == "" || !core.ReportsFullCluster(f.Reason) {
		return
	}
	// If the file cannot be written, the attempt counts like any other failure.
	if file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
		_, _ = file.WriteString(f.Reason)
		_ = file.Close()
	}
}
