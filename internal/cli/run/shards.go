package run

import (
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/humanize"
)

const shardsHelp = `Join the workers of the set NAME, which divide the shards 0 to N-1 evenly among them, and
run COMMAND once for each shard that this worker owns. A shard has one owner at a time.
Workers beyond N, or beyond 100, stand by. All must give the same --count.

COMMAND should run until it is stopped. It runs without a shell and without standard
input, and has the standard output and error of coordctl, and these variables:

  COORD_SHARD          number of the shard
  COORD_SHARD_COUNT    N
  COORD_FENCING_TOKEN  higher than that of all earlier owners of the shard
  COORD_LOCK_NAME      NAME/SHARD
  COORD_LOCK_KIND      election
  COORD_SESSION_ID     session, for coordctl explain and coordctl session revoke
  COORD_LINEAGE        lets a coordctl inside COMMAND detect deadlocks

If a shard must move to another worker, its command gets TERM. The shard moves when the
command and all processes that it started have ended, daemons too. With --grace, TERM
comes after the grace period, and KILL after --kill-after.

After TERM, or if one command ends by itself, the worker leaves the set and gives up all
its shards in that way. Other signals are passed on at once. After INT and QUIT the worker
leaves too; after HUP it stays as long as its commands go on.

If a shard is lost, as in an outage, its processes get TERM, and KILL after --kill-after.
The worker goes on. If coordctl is killed or suspended, they are killed before its lease
ends. coordctl cannot stop processes of another user, as under sudo.

With --observe, print the workers, their shards and the shards without an owner, now and
after changes, until you interrupt it. With -o json, each state is one line.

With --of, print the shard of KEY, as all clients compute it. That needs no cluster, and
inside COMMAND no --count.

Exit codes: the code of the command that ended by itself, or 128+n if signal n ended it.
After a signal to coordctl, the first code of its commands that is not 0. Also:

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
	flags.IntVar(&count, "count", 0, "the set has `N` shards, 1 to 1024")
	flags.StringVar(&value, "value", "", "what others see of this worker, at most 256 bytes (default: host and pid)")
	flags.BoolVar(&observe, "observe", false, "run no command, and print who owns the shards until interrupted")
	flags.StringVar(&key, "of", "", "run no command, and print the shard to which `KEY` belongs")
	plainFlagErrors(a, cmd, "--observe", "--of")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case observe && flags.Changed("of"):
			return plainUsageError(cmd, "--observe and --of cannot be combined")
		case observe && flags.Changed("count"):
			return plainUsageError(cmd, "--observe gets the count from the cluster: leave out --count")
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
		return app.UsageError(cmd, "--count is missing: give the number of shards, the same for all workers")
	case count < 1 || count > core.MaxShards:
		return app.UsageError(cmd, fmt.Sprintf("--count %d is out of range: 1 to %d", count, core.MaxShards))
	}
	return nil
}

// printShardOf carries out shards --of. The number is also valid as JSON.
func printShardOf(a *app.App, cmd *cobra.Command, args []string, key string, count int) error {
	if err := refuseRunFlags(cmd, "--of"); err != nil {
		return err
	}
	if len(args) > 0 {
		return plainUsageError(cmd, "--of takes one KEY, and no NAME or COMMAND: the shard depends only on the count")
	}
	if inherited := a.Getenv(envShardCount); inherited != "" && !cmd.Flags().Changed("count") {
		if count, _ = strconv.Atoi(inherited); count < 1 || count > core.MaxShards {
			return plainUsageError(cmd, envShardCount+"="+humanize.Quote(inherited)+" is not a number of shards: give --count")
		}
	}
	if fail := checkShardCount(cmd, count); fail != nil {
		return app.WithUsageCode(fail)
	}
	return a.PrintText(strconv.Itoa(core.ShardOf(key, count)) + "\n")
}
