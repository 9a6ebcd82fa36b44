package data

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/run"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

// Defaults of a retry policy.
const (
	defaultMaxAttempts = 5
	defaultBackoff     = time.Second
	defaultMaxBackoff  = 10 * time.Minute
	deadSuffix         = ".dead"
)

const retryHelp = `A retry policy is stored with the channel and applies to all its receivers. After a failed
attempt or a worker crash, redelivery is delayed by --backoff. The delay doubles with each
failure, up to --max-backoff. After --max-attempts attempts, the element moves to the
dead-letter channel (--dead) along with the failure reason. Passing any of these four
flags replaces the whole policy, and omitted flags revert to their defaults.`

// retryFlags holds the retry policy flags, which "recv --ack" and retry-policy share.
type retryFlags struct {
	maxAttempts         int
	backoff, maxBackoff app.Duration
	dead                string
}

func retryFlagNames() []string { return []string{"max-attempts", "backoff", "max-backoff", "dead"} }

func (f *retryFlags) register(cmd *cobra.Command) {
	f.backoff, f.maxBackoff = app.Duration(defaultBackoff), app.Duration(defaultMaxBackoff)
	flags := cmd.Flags()
	flags.IntVar(&f.maxAttempts, "max-attempts", defaultMaxAttempts, "retry policy: dead-letter an element after `N` attempts; 0 means no limit")
	flags.Var(&f.backoff, "backoff", "retry policy: delay before the first retry")
	flags.Var(&f.maxBackoff, "max-backoff", "retry policy: maximum delay between retries")
	flags.StringVar(&f.dead, "dead", "", "retry policy: dead-letter `channel` (default CHANNEL"+deadSuffix+")")
}

// given reports whether any retry policy flag was passed.
func (f *retryFlags) given(cmd *cobra.Command) bool {
	return slices.ContainsFunc(retryFlagNames(), cmd.Flags().Changed)
}

// policy checks the flags, and returns the policy for a channel.
func (f *retryFlags) policy(cmd *cobra.Command, channel string) (client.RetryPolicy, error) {
	p := client.RetryPolicy{MaxAttempts: f.maxAttempts, Backoff: time.Duration(f.backoff), MaxBackoff: time.Duration(f.maxBackoff), DeadLetter: f.dead}
	changed := cmd.Flags().Changed
	if !changed("max-backoff") {
		p.MaxBackoff = max(p.MaxBackoff, p.Backoff)
	}
	if !changed("backoff") {
		p.Backoff = min(p.Backoff, p.MaxBackoff)
	}
	if !changed("dead") && p.MaxAttempts > 0 {
		p.DeadLetter = channel + deadSuffix
	}
	switch {
	case p.MaxAttempts < 0:
		return p, app.UsageError(cmd, "--max-attempts must not be negative")
	case p.MaxBackoff < p.Backoff:
		return p, app.UsageError(cmd, fmt.Sprintf("--max-backoff %s is less than --backoff %s", display.Duration(p.MaxBackoff), display.Duration(p.Backoff)))
	case p.MaxBackoff > core.MaxDelay:
		return p, app.UsageError(cmd, "--backoff and --max-backoff must be at most 366d")
	case p.DeadLetter == channel:
		return p, app.UsageError(cmd, "--dead must be different from "+display.Quote(channel))
	case (changed("dead") || p.MaxAttempts > 0) && !core.ValidName(p.DeadLetter):
		return p, app.UsageError(cmd, "--dead "+display.Quote(p.DeadLetter)+" is not a valid name: use 1 to 256 bytes without control characters")
	}
	return p, nil
}

func retryPolicyCommand(a *app.App) *cobra.Command {
	var f retryFlags
	capacity, codec, remove := client.AnyCapacity, "raw", false
	cmd := &cobra.Command{
		Use:   "retry-policy [flags] CHANNEL\n  coordctl retry-policy --remove CHANNEL",
		Short: "Set or remove a channel's retry policy",
		Long: `Set or remove a channel's retry policy. You can also set the policy with
"coordctl recv --ack" and view it with "coordctl describe channel". A channel with a
policy persists until you delete it.

` + retryHelp + `

Exit codes: 0 success, 3 channel not found, 5 rejected by the cluster.`,
		Example: `  coordctl retry-policy --capacity 100 --max-attempts 10 --backoff 30s jobs
  coordctl retry-policy --remove jobs`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
	}
	f.register(cmd)
	cmd.Flags().BoolVar(&remove, "remove", false, "remove the policy, so that elements are retried immediately and indefinitely")
	cmd.Flags().IntVar(&capacity, "capacity", capacity, "channel capacity, 1 to 1048576; creates the channel if needed; -1 accepts any capacity")
	cmd.Flags().StringVar(&codec, "codec", codec, codecHelp)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var p client.RetryPolicy
		switch {
		case args[0] == "":
			return app.UsageError(cmd, "CHANNEL is empty")
		case remove == f.given(cmd):
			return app.UsageError(cmd, "pass either a policy, such as --max-attempts 5, or --remove")
		case !remove:
			if p, err = f.policy(cmd, args[0]); err != nil {
				return err
			}
		}
		action := "retry-policy " + display.Quote(args[0])
		return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
			ctx, cancel := a.WithAnswerTimeout(ctx)
			defer cancel()
			err := client.NewChan[[]byte](c, args[0], capacity, client.WithCodec(newRawCodec(codec))).SetRetryPolicy(ctx, p)
			switch missing := errors.Is(err, client.ErrNotFound); {
			case missing && remove:
				return &app.Failure{Action: action, Reason: "there is no such channel", Hint: "to list channels, run: coordctl get channels", Code: app.ExitNotFound}
			case missing:
				return &app.Failure{Action: action, Reason: noSuchChannel, Hint: "pass --capacity N to create it", Code: app.ExitNotFound}
			}
			return run.PolicyError(action, args[0], p, err)
		})
	}
	return cmd
}
