package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
)

// The leader tolerates a small clock skew, and warns once about a large one.
func TestWarningAboutTokensAheadOfTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, log := startLeaderWithPeer(t, machine.Version)
		for want, ahead := range []time.Duration{time.Minute, 8 * time.Hour} {
			floor := core.Token(time.Now().Add(ahead).UnixMilli()) << replica.TokensPerMilli
			_, _, err := n.log.Propose(t.Context(), machine.AppendCommand(nil, &machine.Bootstrap{Cluster: "c1", Floor: floor}))
			testenv.Must(t, err)
			time.Sleep(4 * membership.Interval)
			if got := log.Count("fencing tokens are ahead of the clock"); got != want {
				t.Errorf("with tokens %v ahead, the leader logged %d warnings, want %d", ahead, got, want)
			}
		}
	})
}
