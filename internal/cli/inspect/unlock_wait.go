package inspect

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/sleep"
)

const (
	// The interval for polling a revoked hold doubles from firstUnlockPause up to maxUnlockPause.
	firstUnlockPause = 10 * time.Millisecond
	maxUnlockPause   = time.Second

	// minHoldersListed is the number of holders that always fit in a description, even if all their strings have the
	// maximum length. A list with fewer holders than this has therefore not been truncated.
	minHoldersListed = 16
)

// awaitEnd waits for a revoked hold to end. The cluster has promised that the hold will end within the given time.
// After a second, awaitEnd prints what it is waiting for, and it prints an update whenever that changes.
func (u *unlocker) awaitEnd(ctx context.Context, p *coordv1.Party, within time.Duration) error {
	start, answered, reported := time.Now(), time.Now(), ""
	for pause := firstUnlockPause; ; pause = min(2*pause, maxUnlockPause) {
		present, err := u.findHold(ctx, p)
		waited := time.Since(start)
		expired := u.limited && waited >= time.Duration(u.wait)
		switch {
		case ctx.Err() != nil:
			u.notef("the hold stays revoked")
			return context.Cause(ctx)
		case err == nil && present == nil:
			return nil
		case err != nil && (expired || time.Since(answered) >= time.Duration(u.Timeout)):
			f := app.AsFailure(err)
			f.Unreachable = false
			f.Action, f.Reason = u.action, "the hold is revoked, but it is unknown whether it has ended: "+f.Reason
			return f
		case expired:
			return &app.Failure{
				Action: u.action, Reason: "the hold is revoked, but has not ended yet: " + obstacleOf(present) + "; " + remainingText(within-waited),
				Hint: "use --now to end the hold immediately", Code: app.ExitTimeout,
			}
		case err == nil:
			if answered = time.Now(); waited >= app.QuietPeriod && obstacleOf(present) != reported {
				reported = obstacleOf(present)
				u.notef("waiting: %s; %s", reported, remainingText(within-waited))
			}
		}
		if u.limited {
			pause = min(pause, time.Duration(u.wait)-waited)
		}
		sleep.For(ctx, pause) // the next iteration handles a cancellation
	}
}

// findHold returns the current state of a hold, or nil if the hold no longer exists.
func (u *unlocker) findHold(ctx context.Context, hold *coordv1.Party) (*coordv1.Party, error) {
	holders, err := u.fetchHolders(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(holders, func(p *coordv1.Party) bool {
		return p.GetSessionId() == hold.GetSessionId() && p.GetSeq() == hold.GetSeq()
	})
	switch {
	case i >= 0:
		return holders[i], nil
	case len(holders) < minHoldersListed:
		return nil, nil // the hold has ended
	}
	_, err = u.revoke(ctx, hold) // the list may be truncated; revoking is idempotent, and reveals whether the hold exists
	if isNotFound(err) {
		return nil, nil
	}
	return hold, err
}

// obstacleOf says why a revoked hold has not ended.
func obstacleOf(p *coordv1.Party) string {
	switch {
	case p.GetDelayed() != nil:
		return "its lock-delay or minimum hold has not elapsed"
	case p.GetRedis():
		return "the key has not expired"
	}
	return "its client has not released it"
}

// remainingText says when the hold will end. The left argument can be negative, because the cluster clock falls
// behind the local clock while there is no leader.
func remainingText(left time.Duration) string {
	if left <= 0 {
		return "it should have ended by now"
	}
	return "it will end within " + display.Duration((left + time.Second - 1).Truncate(time.Second))
}
