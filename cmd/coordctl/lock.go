package main

import (
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/core"
	"coordd.dev/internal/humanize"
)

func (a *app) lockCommand() *cobra.Command {
	var f runFlags
	var minHold duration
	cmd := &cobra.Command{
		Use:   "lock [flags] NAME -- COMMAND [ARG...]",
		Short: "Run a command under a lock",
		Long:  "Run a command while holding the lock NAME. Without -s nobody else can hold it at the same time.\n\n" + runHelp,
		Example: `  coordctl lock deploy -- sleep 1
  coordctl lock -n backup -- echo "mine"           # exit with 75 if the lock is held
  coordctl lock -w 30 -E 0 backup -- echo "mine"   # give up after 30 seconds, with 0
  coordctl lock -s report -- echo "reading"        # hold it together with other readers
  coordctl lock -n --hold-at-least 1m poll -- date # at most once a minute
  coordctl lock demo -- sh -c 'echo $COORD_FENCING_TOKEN'`,
		Annotations: map[string]string{runsCommand: ""},
	}
	a.registerAcquireFlags(cmd, &f)
	registerNonblock(cmd, &f)
	flags := cmd.Flags()
	flags.BoolVarP(&f.shared, "shared", "s", false, "share the lock with others that also use -s")
	flags.BoolVarP(&f.exclusive, "exclusive", "x", false, "hold the lock alone (the default)")
	flags.Var(&minHold, "hold-at-least", "the lock stays held until it is this old, also after coordctl has exited; up to 24h")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.shared && f.exclusive {
			return usageError(cmd, "-s and -x cannot be combined")
		}
		if time.Duration(minHold) > core.MaxMinHold {
			return usageError(cmd, "--hold-at-least "+humanize.Duration(time.Duration(minHold))+" is more than 24h: use coordctl once --keep")
		}
		o, err := a.parseRunOptions(cmd, &f, args, claim{kind: kindLock, shared: f.shared, minHold: time.Duration(minHold)})
		if err != nil {
			return err
		}
		return a.runWithHold(cmd.Context(), o)
	}
	return cmd
}
