package run

import (
	"errors"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// NothingReadyText says why a channel has nothing to receive.
func NothingReadyText(d *client.Description) string {
	if n := int(d.Delayed); n > 0 {
		return display.Plural(n, "element") + " " + display.IsAre(n) + " delayed, and the next is due in " + display.Duration(d.DueIn)
	}
	return EmptyChannelText(int(d.Unacked))
}

// EmptyChannelText says that a channel has nothing to receive. unacked elements may be delivered again.
func EmptyChannelText(unacked int) string {
	if unacked == 0 {
		return "the channel is empty"
	}
	return "the channel is empty, but " + display.Plural(unacked, "element") + " " + display.IsAre(unacked) + " not acknowledged yet"
}

func channelWording(name string) wording {
	return wording{
		question:     "its contents",
		obstacle:     func(unacked []client.Holder) string { return EmptyChannelText(len(unacked)) },
		mismatchHint: func(err error) string { return app.MismatchHint(err, client.KindChan.String(), name) },
		status: func(d *client.Description, _ int) string {
			if d.Delayed > 0 {
				return NothingReadyText(d)
			}
			return ""
		},
	}
}

// PolicyError returns the failure to set the policy p for a channel, or nil if err is nil.
func PolicyError(action, channel string, p client.RetryPolicy, err error) error {
	if _, own := errors.AsType[*client.MismatchError](err); !own && errors.Is(err, client.ErrMismatch) {
		return &app.Failure{
			Action: action, Reason: "the dead-letter channel " + display.Quote(p.DeadLetter) + " is closed, has capacity 0 or has a different codec",
			Hint: "choose a different channel with --dead, or drain and delete the existing one", Code: app.ExitRefused,
		}
	}
	return app.WithMismatchHint(app.SessionError(action, err), "channel", channel)
}
