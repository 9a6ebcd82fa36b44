package run

import (
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

const shardsHelp = `Join the shard set NAME as a worker and run one instance of COMMAND per owned shard.
Shards 0 to N-1 are divided evenly among the workers, and each shard has one owner at a
time. If there are more workers than shards, the extra workers are on standby. No more
than 100 workers can be active. All workers must pass the same --count.

COMMAND should run until it is stopped. It runs without a shell or standard input, and
inherits standard output and error. coordctl sets these environment variables:

  COORD_SHARD          shard number
  COORD_SHARD_COUNT    N
  COORD_FENCING_TOKEN  fencing token; increases with each new owner of the shard
  COORD_LOCK_NAME      NAME/SHARD
  COORD_LOCK_KIND      election
  COORD_SESSION_ID     session ID, for coordctl explain and coordctl session revoke
  COORD_LINEAGE        used by nested coordctl commands to detect deadlocks

When a shard is reassigned, its command receives SIGTERM. The shard is handed over once
the command and all its subprocesses, including daemons, have exited. With --grace,
SIGTERM is sent after the grace period, followed by SIGKILL after --kill-after.

If coordctl receives SIGTERM or any command exits on its own, the worker hands over all
its shards in the same way and leaves the set. Other signals are forwarded immediately.
SIGINT and SIGQUIT also make the worker leave. SIGHUP does so only if it causes a command
to exit, or if the worker has no shards.

If the worker loses a shard, for example during an outage, that shard's processes receive
SIGTERM, followed by SIGKILL after --kill-after. The worker itself keeps running. If
coordctl is killed or suspended, the processes are killed before its lease expires.
coordctl cannot stop another user's processes, such as those run with sudo.

With --observe, print the workers, their shards and any unowned shards, then print updates
until interrupted. With -o json, each update is one line.

With --of, print the shard that KEY maps to. All clients use the same mapping, and no
cluster connection is needed. Inside COMMAND, you can omit --count.

Exit codes: if a command exits on its own, coordctl returns that command's exit code
(128+n if signal n terminated it). If a signal stops coordctl, it returns the first
non-zero exit code from its commands. Other codes:

  124  a command ran longer than --max-run
  125  coordctl failed
  126  COMMAND cannot be run
  127  COMMAND was not found

DUR is a duration such as 90s, 5min or 1d12h, or a number of seconds.`

func shardsCommand(a *app.App) *cobra.Command {
	var count int
	var value, key string
	var observe bool
	cmd := &cobra.Command{
		Use:   "shards --count N [flags] NAME -- COMMAND [ARG...]\n  coordctl shards --observe NAME\n  coordctl shards [--count N] --of KEY",
		Short: "Divide work among workers: run a command for each owned shard",
		Long:  shardsHelp,
		Example: `  coordctl shards --count 4 mail -- sh -c 'echo "polling $COORD_SHARD"; exec sleep 600'
  coordctl shards --observe mail
  coordctl shards --observe -o json mail
  coordctl shards --count 4 --of alice@example.com`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f := NewFlags(a, cmd)
	flags := cmd.Flags()
	flags.IntVar(&count, "count", 0, "divide the work into `N` shards, 1 to 1024")
	flags.StringVar(&value, "value", "", "value to publish for this worker, up to 256 bytes (default: host and pid)")
	flags.BoolVar(&observe, "observe", false, "watch shard ownership instead of running a command")
	flags.StringVar(&key, "of", "", "print the shard that `KEY` maps to and exit")
	plainFlagErrors(a, cmd, "--observe", "--of")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case observe && flags.Changed("of"):
			return plainUsageError(cmd, "--observe and --of cannot be combined")
		case observe && flags.Changed("count"):
			return plainUsageError(cmd, "--observe gets the count from the cluster: omit --count")
		case observe:
			return observeCommand(a, cmd, args, (*observer).printShards)
		case flags.Changed("of"):
			return printShardOf(a, cmd, args, key, count)
		case !flags.Changed("value"):
			value = processName()
		}
		name, o, err := f.Parse(cmd, args)
		if err != nil {
			return err
		}
		if fail := checkShardCount(cmd, count); fail != nil {
			return fail
		}
		if len(value) > core.MaxWorkerValue || !utf8.ValidString(value) {
			return app.UsageError(cmd, fmt.Sprintf("--value must be UTF-8 text of at most %d bytes", core.MaxWorkerValue))
		}
		return forShards(cmd.Context(), a, o, name, count, value)
	}
	return cmd
}

func checkShardCount(cmd *cobra.Command, count int) *app.Failure {
	switch {
	case count == 0 && !cmd.Flags().Changed("count"):
		return app.UsageError(cmd, "--count is missing: pass the number of shards, which must be the same for all workers")
	case count < 1 || count > core.MaxShards:
		return app.UsageError(cmd, fmt.Sprintf("--count %d is out of range: use 1 to %d", count, core.MaxShards))
	}
	return nil
}

// printShardOf implements shards --of. It needs no separate JSON format, because a plain number is valid JSON.
func printShardOf(a *app.App, cmd *cobra.Command, args []string, key string, count int) error {
	if err := refuseRunFlags(cmd, "--of"); err != nil {
		return err
	}
	if len(args) > 0 {
		return plainUsageError(cmd, "--of takes one KEY, and no NAME or COMMAND: the shard depends only on the count")
	}
	if inherited := a.Getenv(envShardCount); inherited != "" && !cmd.Flags().Changed("count") {
		if count, _ = strconv.Atoi(inherited); count < 1 || count > core.MaxShards {
			return plainUsageError(cmd, envShardCount+"="+display.Quote(inherited)+" is not a valid shard count: pass --count")
		}
	}
	if fail := checkShardCount(cmd, count); fail != nil {
		return fail.WithCode(app.ExitUsage)
	}
	return a.PrintText(strconv.Itoa(core.ShardOf(key, count)) + "\n")
}
