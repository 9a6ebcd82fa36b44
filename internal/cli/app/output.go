package app

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/term"
)

// Output formats for -o. Commands enable the "wide" and "dot" formats with [SupportsWide] and
// [SupportsDot].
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

// PrintJSONLine writes v as one line of JSON. Streaming commands such as "get -w" print one line per
// change.
func (a *App) PrintJSONLine(v any) error { return WriteError(json.NewEncoder(a.Stdout).Encode(v)) }

// PrintText writes human-readable text to standard output.
func (a *App) PrintText(s string) error {
	_, err := io.WriteString(a.Stdout, s)
	return WriteError(err)
}

// WriteError converts an output error into a Failure. If the error is a broken pipe, as when the
// output is piped to head(1), coordctl instead exits silently like other Unix tools.
func WriteError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EPIPE):
		return ExitCode(ExitSignal + int(syscall.SIGPIPE))
	}
	return &Failure{Action: "write output", Reason: err.Error(), Code: ExitFailed}
}

// ResultWriter returns a writer to standard output that converts its errors with [WriteError].
func (a *App) ResultWriter() io.Writer { return stdoutWriter{a.Stdout} }

// A stdoutWriter converts its errors with WriteError so that callers do not mistake them for file
// errors.
type stdoutWriter struct{ w io.Writer }

func (w stdoutWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	return n, WriteError(err)
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
