package main

import (
	"context"
	"os"
	"runtime"
	"slices"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/admin"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/bench"
	"coordd.dev/internal/cli/cleanup"
	"coordd.dev/internal/cli/data"
	"coordd.dev/internal/cli/inspect"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/cli/run"
	"coordd.dev/internal/rpc/buffers"
)

func main() {
	process.RunHelper()
	setVersion()
	buffers.UseSmall()
	stopReaping := process.ReapOrphans()
	a := &app.App{Args: os.Args[1:], Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Environ: os.Environ(), Version: version}
	ctx, exit := app.WithExit(context.Background())
	code := a.Execute(ctx, rootCommand(a))
	stopReaping()
	exit(code)
}

// rootCommand returns the tree of all commands.
func rootCommand(a *app.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "coordctl",
		Short: "Run commands under distributed locks and manage a coordd cluster",
		Long: `coordctl runs a command while holding a lock or semaphore permits, or while acting as the
elected leader. It also provides access to a coordd cluster's rate limiters, channels,
wait groups and maps, and shows who is holding or waiting for each object.

The lock, sem, limit, elect, shards, once, recv --ack and waitgroup run subcommands return
the exit code of the command they run, or one of the following:

   75  not acquired            125  coordctl failed
   76  outcome unknown         126  the command cannot be run
   79  the lock was lost       127  the command was not found
  124  --max-run exceeded

Exit codes for all other subcommands:

  0  success                   5  rejected by the cluster
  1  failure                   6  cluster unavailable
  2  invalid usage            76  outcome unknown: the change may have taken effect
  3  not found               124  timed out
  4  held by another client  125  nested in a coordctl that uses another cluster

After Ctrl-C in a terminal, coordctl releases what it holds and then terminates with
SIGINT, so that a calling script stops too. If the command that it runs handles the
signal, coordctl returns that command's exit code instead.`,
		Example: `  coordctl lock deploy -- echo "deploying"
  coordctl lock -w 1s deploy -- echo "deploying"
  coordctl sem --limit 4 build -- echo "building"
  coordctl limit --rate 100/m --burst 10 api -- echo "calling"
  coordctl elect primary -- echo "leading"
  coordctl elect --observe primary
  coordctl send --capacity 100 jobs one two
  coordctl recv --ack jobs -- cat
  coordctl explain deploy
  coordctl status`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	a.RegisterFlags(root)
	root.Version = version
	root.SetVersionTemplate("coordctl " + version + "   " + runtime.Version() + "   " + runtime.GOOS + "/" + runtime.GOARCH + "\n")
	root.AddCommand(slices.Concat(run.Commands(a), data.Commands(a), inspect.Commands(a), admin.Commands(a), cleanup.Commands(a), bench.Commands(a))...)
	root.AddCommand(versionCommand(a), manCommand())
	addSynonyms(root)
	groupCommands(root)
	checkHelpTopic(root)
	registerCompletions(a, root)
	return root
}
