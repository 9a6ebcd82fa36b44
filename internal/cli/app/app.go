package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/logqueue"
)

// An App is one invocation of coordctl: its streams, its environment, and the flags that all commands
// have.
type App struct {
	Args           []string // without the name of the program
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Environ        []string
	Version        string // of coordctl

	// [App.RegisterFlags] binds the other fields to the flags.

	Endpoints  string
	Output     string // one of the Format constants
	Timeout    Duration
	TimeoutSet bool // whether the command line has --timeout

	Insecure  bool
	tls       tlsFlags
	tokenFile string

	log *logqueue.Writer // nil until Log is called
}

// RegisterFlags gives the root command the flags that all commands have, and lets it check them before a
// command runs.
func (a *App) RegisterFlags(root *cobra.Command) {
	a.Timeout = Duration(5 * time.Second)
	flags := root.PersistentFlags()
	flags.StringVar(&a.Endpoints, "endpoints", "", "node addresses, as `host:port,...` (default $COORD_ENDPOINTS or "+defaultEndpoint+")")
	flags.StringVarP(&a.Output, "output", "o", FormatTable, "output `format`: table or json (which also applies to errors); get, describe and explain also support wide")
	flags.Var(&a.Timeout, "timeout", "how long to wait for the cluster to respond; subcommands that run a command default to 10s")
	a.tls.register(flags)
	flags.BoolVar(&a.Insecure, "insecure-allow-remote", false, "allow connections to remote hosts without TLS; use only on trusted networks")
	flags.StringVar(&a.tokenFile, "token-file", "", "read the authentication token from `file` (default $COORD_TOKEN_FILE)")
	root.PersistentPreRunE = a.prepare
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return FlagError(cmd, err) })
}

// Execute runs the command line with the commands of root, reports a failure, and returns the exit code.
func (a *App) Execute(ctx context.Context, root *cobra.Command) int {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetArgs(a.Args)
	root.SetIn(a.Stdin)
	root.SetOut(a.ResultWriter())
	root.SetErr(a.Stderr)

	err := root.ExecuteContext(ctx)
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
	f := a.WithEndpointsHint(AsFailure(err))
	f.print(stderr, a.wantsJSON())
	return f.Code
}

// Log returns standard error for a command that holds something or runs as a service. A reader that stalls or
// exits neither blocks coordctl nor ends it. The first call must not be concurrent with another one.
func (a *App) Log() io.Writer {
	if a.log != nil {
		return a.log
	}
	if _, isFile := a.Stderr.(*os.File); isFile {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // children would inherit signal.Ignore
	}
	a.log = logqueue.NewWriter(a.Stderr, func(w io.Writer, n int64) error {
		_, err := fmt.Fprintf(w, "coordctl: %s dropped because standard error was not accepting writes\n", humanize.Plural(int(n), "message"))
		return err
	})
	return a.log
}

// prepare checks the global flags before a command runs.
func (a *App) prepare(cmd *cobra.Command, _ []string) error {
	if isCompletion(cmd) {
		return nil // it reads the flags of the line that is being typed
	}
	_, wide := cmd.Annotations[SupportsWide]
	_, graph := cmd.Annotations[SupportsDot]
	switch {
	case a.Output == FormatTable, a.Output == FormatJSON, wide && a.Output == FormatWide, graph && a.Output == FormatDot:
		return a.prepareConnection(cmd)
	case wide:
		return UsageError(cmd, "unknown format -o "+humanize.Quote(a.Output)+": use table, wide or json")
	}
	return UsageError(cmd, "unknown format -o "+humanize.Quote(a.Output)+": use table or json")
}

// isCompletion reports whether a command prints a completion script, or what to offer.
func isCompletion(cmd *cobra.Command) bool {
	return cmd.Name() == cobra.ShellCompRequestCmd || cmd.HasParent() && cmd.Parent().Name() == "completion"
}

// prepareConnection reads the certificates and checks the token file, unless the command needs no
// cluster. A missing or invalid file is a usage error.
func (a *App) prepareConnection(cmd *cobra.Command) error {
	if _, ok := cmd.Annotations[NeedsNoCluster]; ok {
		return nil
	}
	a.TimeoutSet = cmd.Flags().Changed("timeout")
	if err := a.LoadTLS(cmd); err != nil {
		return err
	}
	if _, err := a.Targets(); err != nil || a.tokenPath() == "" {
		return nil // the command itself reports wrong endpoints, with its own exit code
	}
	if _, err := client.TokenFile(a.tokenPath()); err != nil {
		fail := UsageError(cmd, err.Error())
		fail.Hint = "create one: coordctl token new FILE"
		return fail
	}
	return nil
}

// Annotations of commands.
const (
	SupportsWide   = "supports wide"    // the command has -o wide
	SupportsDot    = "supports dot"     // the command has -o dot
	NeedsNoCluster = "needs no cluster" // the command works without certificates, token and nodes
	RunsCommand    = "runs a command"   // the exit code is that of another command, and 125 for coordctl's own failures
)

// Getenv returns the value of an environment variable; of several with the same name, the last.
func (a *App) Getenv(key string) string {
	for i := len(a.Environ) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(a.Environ[i], key+"="); ok {
			return v
		}
	}
	return ""
}

// wantsJSON reports whether errors are printed as JSON. It looks at the arguments themselves, because
// an error may come before all flags are parsed.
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
