package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/cmd/internal/cmdline/completion"
	"coordd.dev/internal/node"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/platform/logqueue"
	"coordd.dev/internal/rpc/buffers"
	"coordd.dev/internal/rpc/rpcerror"
)

const (
	exitFailed = 1
	exitUsage  = 2
	exitSignal = 128 // after a signal, the exit code is exitSignal plus the signal number

	// sameSignalWindow is the interval within which several signals count as one. For example, timeout(1) sends one
	// signal to the process and another to its process group.
	sameSignalWindow = 200 * time.Millisecond
)

func main() {
	setVersion()
	// By default, a panic exits with the same code as exitUsage, so a service manager would not restart the node.
	debug.SetTraceback("crash")
	buffers.UseSmall()
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	environ, err := failpoint.Configure(os.Environ())
	if err != nil {
		os.Exit(exitCode(err, os.Stderr))
	}
	os.Exit(execute(signals, os.Args, environ, os.Stdout, os.Stderr))
}

// execute runs a command line and returns the exit code. The first signal cancels the command's
// context, which starts a graceful shutdown. A second signal makes execute return immediately.
func execute(signals <-chan os.Signal, args, environ []string, stdout, stderr io.Writer) int {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	root := rootCommand(args[0], environ)
	root.SetArgs(args[1:])
	root.SetOut(stdout)
	root.SetErr(stderr)
	ended := make(chan int, 1)
	go func() {
		cmd, err := root.ExecuteContextC(ctx)
		if usage, ok := errors.AsType[*usageError](err); ok && rpcerror.Strip(usage.err).Hint == "" {
			err = fmt.Errorf("%w; try %s --help", err, cmd.CommandPath())
		}
		ended <- exitCode(err, stderr)
	}()
	var first time.Time
	for {
		select {
		case code := <-ended:
			return code
		case s := <-signals:
			if first.IsZero() {
				first = time.Now()
				cancel()
			}
			if n, ok := s.(syscall.Signal); ok && time.Since(first) > sameSignalWindow {
				return exitSignal + int(n)
			}
		}
	}
}

// exitCode prints the error of a command and returns the exit code for it.
func exitCode(err error, stderr io.Writer) int {
	if err == nil {
		return 0
	}
	if errors.Is(err, errAnswerIsNo) {
		return exitFailed
	}
	logqueue.WriteLast(stderr, fmt.Sprintln("coordd:", err))
	if _, ok := errors.AsType[*usageError](err); ok || errors.Is(err, node.ErrCredentialsFile) || errors.Is(err, errInvalidConfig) {
		return exitUsage
	}
	return exitFailed
}

// A usageError is a mistake in the command line or the settings.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// rootCommand returns the top-level command. Without a subcommand, it behaves like "coordd serve". program is the
// path with which coordd was invoked.
func rootCommand(program string, environ []string) *cobra.Command {
	root := serveCommand(environ)
	root.Use = "coordd"
	root.Short = "Run a node of a cluster that provides distributed locks, semaphores, elections and channels"
	root.Long = root.Short + `.

With no command, coordd runs a node, like "coordd serve". By default it forms a single-node
cluster and stores its data in ./coordd-data. To try a three-node cluster, run "coordd dev".

` + settingsHelp
	root.Version = version
	root.SetVersionTemplate(versionLine())
	root.SilenceErrors, root.SilenceUsage = true, true
	root.CompletionOptions.HiddenDefaultCmd = true
	root.SuggestionsMinimumDistance = suggestionDistance
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if name, unknown := strings.CutPrefix(err.Error(), "unknown flag: --"); unknown {
			err = &rpcerror.Error{Cause: err, Hint: didYouMean("--", similarFlags(cmd.Flags(), name))}
		}
		return &usageError{err}
	})
	root.AddCommand(serveCommand(environ), devCommand(program), checkCommand(environ), snapshotCommand(), canICommand(), versionCommand(), manCommand())
	registerCompletions(root)
	completion.ImproveScripts(root, "commands, flags and files")
	return root
}

func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.HasSubCommands() {
		return &usageError{rpcerror.New("", fmt.Sprintf("unknown command %q", args[0]), didYouMean(cmd.CommandPath()+" ", cmd.SuggestionsFor(args[0])))}
	}
	return &usageError{fmt.Errorf("%s takes no arguments, but got %q", cmd.Name(), args[0])}
}

// suggestionDistance is the maximum edit distance between a mistyped word and a suggested correction.
const suggestionDistance = 2

// similarFlags returns the names of the flags that are similar to name. cobra can only suggest commands, so
// similarFlags creates a dummy command for each flag.
func similarFlags(flags *pflag.FlagSet, name string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: suggestionDistance}
	flags.VisitAll(func(f *pflag.Flag) {
		all.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
	})
	return all.SuggestionsFor(name)
}

// didYouMean formats words as a "did you mean" hint, prepending prefix to each word.
func didYouMean(prefix string, words []string) string {
	if len(words) == 0 {
		return ""
	}
	return "did you mean " + prefix + strings.Join(words, " or "+prefix) + "?"
}
