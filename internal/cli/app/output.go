package app

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/term"
)

// Formats of -o. SupportsWide and SupportsDot mark the commands that have more than table and json.
const (
	FormatTable = "table"
	FormatJSON  = "json"
	FormatWide  = "wide"
	FormatDot   = "dot"
)

// PrintResult writes a result to stdout: v as JSON, or the table that fill writes.
func (a *App) PrintResult(v any, fill func(*Table)) error {
	if a.Output == FormatJSON {
		enc := json.NewEncoder(a.Stdout)
		enc.SetIndent("", "  ")
		return WriteError(enc.Encode(v))
	}
	return WriteTable(a.Stdout, fill)
}

// PrintJSONLine writes v as one line. Commands that go on, such as get -w, print one a change.
func (a *App) PrintJSONLine(v any) error { return WriteError(json.NewEncoder(a.Stdout).Encode(v)) }

// PrintText writes text for people.
func (a *App) PrintText(s string) error {
	_, err := io.WriteString(a.Stdout, s)
	return WriteError(err)
}

// WriteError returns the failure to write a result. If the reader of a pipe has gone, as head(1) does,
// coordctl ends without a message, as other programs do.
func WriteError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EPIPE):
		return ExitCode(ExitSignal + int(syscall.SIGPIPE))
	}
	return &Failure{Action: "write output", Reason: err.Error(), Code: ExitFailed}
}

// ResultWriter returns standard output as a writer whose errors have passed through WriteError.
func (a *App) ResultWriter() io.Writer { return stdoutWriter{a.Stdout} }

// A stdoutWriter reports its errors as WriteError does, so that they are not taken for errors of a
// file.
type stdoutWriter struct{ w io.Writer }

func (w stdoutWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	return n, WriteError(err)
}

// IsTerminal reports whether w is a terminal, on which a line can be written again.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
