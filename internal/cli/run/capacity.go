package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
)

// A Capacity tracks the capacity that a looping receiver passes for its channel. The cluster may remove an
// empty channel between two receives, and only a call with a capacity can recreate it. The receiver
// therefore remembers the capacity that it has seen.
type Capacity struct {
	Given int // or client.AnyCapacity

	seen  *int
	asked bool
}

// Current returns the capacity for the next receive.
func (k *Capacity) Current() int { return *cmp.Or(k.seen, &k.Given) }

// Learn asks for the capacity of the channel, unless it is given or Learn has asked before.
func (k *Capacity) Learn(ctx context.Context, c *client.Client, channel string, timeout time.Duration) {
	if k.Given != client.AnyCapacity || k.asked {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d, err := c.Describe(ctx, client.KindChan, channel)
	// A channel with neither a capacity nor a codec exists only because it has waiters. Its capacity is not set
	// yet.
	if k.asked = ctx.Err() == nil; err == nil && (d.Limit > 0 || d.Codec != "") {
		k.seen = new(int(d.Limit))
	}
}

// Forget discards the remembered capacity after a rejected receive. It reports whether that capacity may
// have caused the rejection.
func (k *Capacity) Forget() (retry bool) {
	retry = k.seen != nil
	k.seen, k.asked = nil, false
	return retry
}

// Adopt switches to the channel's stored capacity if err reports that it differs from the given one, and
// reports whether it did. Like [client.Chan.Work], it never switches between buffered and unbuffered.
func (k *Capacity) Adopt(log io.Writer, action string, err error) bool {
	if f, ok := errors.AsType[*app.Failure](err); ok {
		err = f.Err
	}
	m, ok := errors.AsType[*client.MismatchError](err)
	if !ok || !m.Resizable || k.Given <= 0 || m.Limit <= 0 || int(m.Limit) == k.Given {
		return false
	}
	fmt.Fprintf(log, "coordctl: %s: using the channel's capacity of %d instead of %d\n", action, m.Limit, k.Given)
	k.Given = int(m.Limit)
	return true
}
