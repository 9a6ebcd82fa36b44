package app

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

	"coordd.dev/client"
)

// A job that fails because of a quota or a full cluster does not use up an attempt, provided that its worker says so
// (rule E11). A script, however, reports only an exit code. Therefore, if the cluster rejects a coordctl command
// inside the script with LIMIT, that command writes the rejection to a file, where the worker finds it.

// envRejectionFile is the environment variable that holds the path of the rejection file.
const envRejectionFile = "COORD_REJECTION_FILE"

// A RejectionFile is the path at which nested commands report that they have run into a limit.
type RejectionFile string

// NewRejectionFile returns a path that others cannot guess. It does not create the file.
func NewRejectionFile() RejectionFile {
	return RejectionFile(filepath.Join(os.TempDir(), "coordctl-rejection-"+rand.Text()))
}

// Env returns the environment variable that passes the path to a command.
func (f RejectionFile) Env() string { return envRejectionFile + "=" + string(f) }

// Take removes the file and returns the rejection, which matches [client.ErrLimit]. It returns nil if no command has
// been rejected.
func (f RejectionFile) Take() error {
	text, err := os.ReadFile(string(f))
	if err != nil {
		return nil
	}
	_ = os.Remove(string(f)) // a leftover file is harmless, because each attempt has its own path
	return limitError(text)
}

// A limitError is the message of a nested command that has run into a limit.
type limitError string

func (e limitError) Error() string { return ReasonText(string(e)) }

func (limitError) Unwrap() error { return client.ErrLimit }

// reportRejection tells the worker that started this process, if any, that f is due to a limit.
func (a *App) reportRejection(f *Failure) {
	path := a.Getenv(envRejectionFile)
	if path == "" || !errors.Is(classify(f), client.ErrLimit) {
		return
	}
	// If the file cannot be written, the attempt counts like any other failure.
	if file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
		_, _ = file.WriteString(f.Reason)
		_ = file.Close()
	}
}
