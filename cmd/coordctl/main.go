package main

import (
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

func main() {
	setVersion()
	r := new(zombieReaper)
	r.start()
	a := &app{args: os.Args[1:], stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, environ: os.Environ(), reaper: r}
	code := a.execute(context.Background())
	r.stop()
	os.Exit(code)
}

// An app is one invocation of coordctl: its streams, its environment, and the flags that all commands
// have.
type app struct {
	args           []string
	stdin          io.Reader
	stdout, stderr io.Writer
	environ        []string
	reaper         *zombieReaper

	endpoints string
	output    string
	timeout   duration
	insecure  bool
	tls       tlsFlags
	tokenFile string

	timeoutSet bool // whether the command line has --timeout
}

// execute runs the command line and returns the exit code. Tests call it in their own process.
func (a *app) execute(ctx context.Context) int {
	root := a.rootCommand()
	root.SetArgs(a.args)
	root.SetIn(a.stdin)
	root.SetOut(stdoutWriter{a.stdout})
	root.SetErr(a.stderr)

	err := root.ExecuteContext(ctx)
	var exit exitCode
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return int(exit)
	}
	f := a.withEndpointsHint(asFailure(err))
	f.print(a.stderr, a.wantsJSON())
	return f.code
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "coordctl",
		Short: "Run commands under locks that many machines share",
		Long: `coordctl runs a command while it holds a lock, permits of a semaphore, or the leadership
of an election in a coordd cluster. It also uses the rate limiters, channels, wait groups
and maps of the cluster, and shows who holds what and who waits.

Exit codes of lock, sem, limit, elect, once, recv --ack and waitgroup run are those of
the command that they run, and these:

   75  not acquired            125  coordctl failed
   79  the lock was lost       126  the command cannot be run
  124  --max-run is over       127  the command was not found

Exit codes of all other commands:

  0  success                   4  held by someone else
  1  failure                   5  refused by the cluster
  2  wrong command line        6  no node answers
  3  not found               124  timeout`,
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
		Args:          unknownCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	a.timeout = duration(5 * time.Second)
	flags := root.PersistentFlags()
	flags.StringVar(&a.endpoints, "endpoints", "", "addresses of the nodes, as `host:port,...` (default $COORD_ENDPOINTS, else "+defaultEndpoint+")")
	flags.StringVarP(&a.output, "output", "o", formatTable, "output `format`: table or json; get, describe and explain also have wide. With json, errors are JSON too")
	flags.Var(&a.timeout, "timeout", "how long to wait for an answer of the cluster; commands that run another one wait 10s")
	a.tls.register(flags)
	flags.BoolVar(&a.insecure, "insecure-allow-remote", false, "connect to other machines without TLS; only for networks that you trust")
	flags.StringVar(&a.tokenFile, "token-file", "", "`file` with the token that authenticates you (default $COORD_TOKEN_FILE)")
	root.PersistentPreRunE = a.prepare
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return flagError(cmd, err) })
	root.Version = version
	root.SetVersionTemplate("coordctl " + version + "   " + runtime.Version() + "   " + runtime.GOOS + "/" + runtime.GOARCH + "\n")
	root.AddCommand(a.lockCommand(), a.semCommand(), a.limitCommand(), a.electCommand(), a.onceCommand(), a.cronCommand(),
		a.sendCommand(), a.recvCommand(), a.closeCommand(), a.retryPolicyCommand(), a.redriveCommand(),
		a.waitGroupCommand(), a.mapCommand(), a.deleteCommand(), a.unlockCommand(),
		a.getCommand(), a.describeCommand(), a.explainCommand(), a.topCommand(), a.statusCommand(), a.debugCommand(), a.benchCommand(), a.sessionCommand(),
		a.memberCommand(), a.snapshotCommand(), a.certCommand(), a.tokenCommand(), a.versionCommand(), a.manCommand())
	addSynonyms(root)
	groupCommands(root)
	checkHelpTopic(root)
	a.registerCompletions(root)
	return root
}

// prepare checks the global flags before a command runs.
func (a *app) prepare(cmd *cobra.Command, _ []string) error {
	if isCompletion(cmd) {
		return nil // it reads the flags of the line that is being typed
	}
	_, wide := cmd.Annotations[supportsWide]
	_, graph := cmd.Annotations[supportsDot]
	switch {
	case a.output == formatTable, a.output == formatJSON, wide && a.output == formatWide, graph && a.output == formatDot:
		return a.prepareConnection(cmd)
	case wide:
		return usageError(cmd, "unknown format -o "+humanize.Quote(a.output)+": use table, wide or json")
	}
	return usageError(cmd, "unknown format -o "+humanize.Quote(a.output)+": use table or json")
}

// prepareConnection reads the certificates and checks the token file, unless the command needs no
// cluster. A missing or invalid file is a usage error.
func (a *app) prepareConnection(cmd *cobra.Command) error {
	if _, ok := cmd.Annotations[needsNoCluster]; ok {
		return nil
	}
	a.timeoutSet = cmd.Flags().Changed("timeout")
	if err := a.loadTLS(cmd); err != nil {
		return err
	}
	if _, err := a.targets(); err != nil || a.tokenPath() == "" {
		return nil // the command itself reports wrong endpoints, with its own exit code
	}
	if _, err := client.TokenFile(a.tokenPath()); err != nil {
		fail := usageError(cmd, err.Error())
		fail.hint = "make one: coordctl token new FILE"
		return fail
	}
	return nil
}

// Annotations of commands.
const (
	supportsWide   = "supports wide"    // the command has -o wide
	supportsDot    = "supports dot"     // the command has -o dot
	needsNoCluster = "needs no cluster" // the command works without certificates, token and nodes
	runsCommand    = "runs a command"   // the exit code is that of another command, and 125 for coordctl's own failures
)

// getenv returns the value of an environment variable; of several with the same name, the last.
func (a *app) getenv(key string) string {
	for i := len(a.environ) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(a.environ[i], key+"="); ok {
			return v
		}
	}
	return ""
}

// wantsJSON reports whether errors are printed as JSON. It looks at the arguments themselves, because
// an error may come before all flags are parsed.
func (a *app) wantsJSON() bool {
	if a.output == formatJSON {
		return true
	}
	for i, arg := range a.args {
		switch {
		case arg == "--":
			return false
		case arg == "-ojson", arg == "-o=json", arg == "--output=json":
			return true
		case (arg == "-o" || arg == "--output") && i+1 < len(a.args):
			return a.args[i+1] == formatJSON
		}
	}
	return false
}
