package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/logqueue"
	"coordd.dev/internal/rpc/endpoint"
)

// An App holds the standard streams, environment and global flags of one coordctl invocation.
type App struct {
	Args           []string // excludes the program name
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Environ        []string
	Version        string // coordctl's version

	// [App.RegisterFlags] binds the following fields to the global flags.

	Endpoints  string
	Output     string // one of the Format constants
	Timeout    Duration
	TimeoutSet bool // whether --timeout was passed explicitly

	Insecure  bool
	tls       tlsFlags
	tokenFile string

	expectsOuter bool // tls.cluster comes from an outer coordctl

	token       endpoint.TokenSource // nil without a token
	stopRefresh func()               // nil unless a goroutine refreshes the token

	openLog sync.Once
	log     *logqueue.Writer // nil until Log is called
}

// RegisterFlags adds the global flags to root and arranges for them to be validated before any command
// runs.
func (a *App) RegisterFlags(root *cobra.Command) {
	a.Timeout = Duration(5 * time.Second)
	flags := root.PersistentFlags()
	flags.StringVar(&a.Endpoints, "endpoints", "", "node addresses, as `host:port,...`, optionally with http:// or, with TLS, https:// (default $COORD_ENDPOINTS or "+endpoint.Default+")")
	flags.StringVarP(&a.Output, "output", "o", FormatTable, "output `format`: table or json (which also applies to errors); get, describe and explain also support wide")
	flags.Var(&a.Timeout, "timeout", "how long to wait for the cluster to respond; by default, connecting and subcommands that run a command get up to 10s")
	a.tls.register(flags)
	flags.BoolVar(&a.Insecure, "insecure-allow-remote", false, "allow connections to remote hosts without TLS; use only on trusted networks")
	flags.StringVar(&a.tokenFile, "token-file", "", "read the authentication token from `file` (default $COORD_TOKEN_FILE); without a file, coordctl uses $COORD_TOKEN, or fetches GitHub Actions ID tokens for $COORD_TOKEN_AUDIENCE")
	root.PersistentPreRunE = a.prepare
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return FlagError(cmd, err) })
}

// Execute runs root with the App's arguments, prints any error, and returns the exit code.
func (a *App) Execute(ctx context.Context, root *cobra.Command) int {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetArgs(a.Args)
	root.SetIn(a.Stdin)
	root.SetOut(a.ResultWriter())
	root.SetErr(a.Stderr)

	err := root.ExecuteContext(ctx)
	if a.stopRefresh != nil {
		a.stopRefresh()
	}
	stderr := a.Stderr
	if a.log != nil {
		stderr = a.log
		defer a.log.Flush()
	}
	var exit ExitCode
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return int(exit)
	}
	f := a.WithEndpointsHint(a.diagnose(ctx, AsFailure(err)))
	if a.expectsOuter && errors.Is(classify(f), client.ErrWrongCluster) {
		f = a.otherClusterFailure()
	}
	a.reportRejection(f) // first, because printing to a closed pipe ends the process
	f.print(stderr, a.wantsJSON())
	return f.Code
}

// Log returns a non-blocking writer to standard error. Use it in commands that hold a lock or run as a
// service, because they must keep running even if nothing is reading standard error.
func (a *App) Log() io.Writer {
	a.openLog.Do(func() {
		if _, isFile := a.Stderr.(*os.File); isFile {
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // not signal.Ignore, which child processes would inherit
		}
		a.log = logqueue.NewWriter(a.Stderr, func(w io.Writer, n int64) error {
			_, err := fmt.Fprintf(w, "coordctl: %s dropped because standard error was not accepting writes\n", display.Plural(int(n), "message"))
			return err
		})
	})
	return a.log
}

// prepare checks the global flags before a command runs.
func (a *App) prepare(cmd *cobra.Command, _ []string) error {
	if isCompletion(cmd) {
		return nil // completion parses the flags of the partial command line itself
	}
	_, wide := cmd.Annotations[SupportsWide]
	_, graph := cmd.Annotations[SupportsDot]
	switch {
	case a.Output == FormatTable, a.Output == FormatJSON, wide && a.Output == FormatWide, graph && a.Output == FormatDot:
		return a.prepareConnection(cmd)
	case wide:
		return UsageError(cmd, "unknown format -o "+display.Quote(a.Output)+": use table, wide or json")
	}
	return UsageError(cmd, "unknown format -o "+display.Quote(a.Output)+": use table or json")
}

// isCompletion reports whether cmd prints a completion script or completion candidates.
func isCompletion(cmd *cobra.Command) bool {
	return cmd.Name() == cobra.ShellCompRequestCmd || cmd.HasParent() && cmd.Parent().Name() == "completion"
}

// prepareConnection loads the credentials and selects the cluster of a nested command, unless the command needs no cluster.
func (a *App) prepareConnection(cmd *cobra.Command) error {
	if _, ok := cmd.Annotations[NeedsNoCluster]; ok || !cmd.HasParent() {
		return nil
	}
	a.TimeoutSet = cmd.Flags().Changed("timeout")
	if err := a.LoadCredentials(cmd.Context(), cmd); err != nil {
		return err
	}
	return a.expectOuterCluster()
}

// Keys for cobra.Command.Annotations.
const (
	SupportsWide   = "supports wide"    // the command supports -o wide
	SupportsDot    = "supports dot"     // the command supports -o dot
	NeedsNoCluster = "needs no cluster" // the command needs no certificates, token or nodes
	RunsCommand    = "runs a command"   // the command exits with its child's code, or 125 if coordctl itself fails
)

// Getenv returns the value of an environment variable. If it is set more than once, the last value
// wins.
func (a *App) Getenv(key string) string {
	for i := len(a.Environ) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(a.Environ[i], key+"="); ok {
			return v
		}
	}
	return ""
}

// wantsJSON reports whether errors should be printed as JSON. It scans the raw arguments because an
// error can occur before all flags have been parsed.
func (a *App) wantsJSON() bool {
	if a.Output == FormatJSON {
		return true
	}
	for i, arg := range a.Args {
		switch {
		case arg == "--":
			return false
		case arg == "-ojson", arg == "-o=json", arg == "--output=json":
			return true
		case (arg == "-o" || arg == "--output") && i+1 < len(a.Args):
			return a.Args[i+1] == FormatJSON
		}
	}
	return false
}
