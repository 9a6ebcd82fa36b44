package membership

import (
	"time"

	"coordd.dev/internal/server/replica"
)

// maxTokenLead is how far the fencing tokens may be ahead of the clock without causing a warning. It
// allows for ordinary clock skew between this node and the one that set the token floor.
const maxTokenLead = time.Minute

// checkTokens logs a warning, once, if the fencing tokens are ahead of the clock (rule C1). A check at startup would
// not be enough, because tokens issued under a fast clock appear to be ahead only after that clock is corrected.
func (t *leaderTerm) checkTokens() {
	until := time.UnixMilli(int64(t.cfg.Replica.State().Token >> replica.TokensPerMilli))
	ahead := time.Until(until) > maxTokenLead
	if ahead && !t.tokensAhead {
		t.cfg.Logger.Warn("fencing tokens are ahead of the clock, so they could repeat if you rebuild the cluster, roll back "+
			"its storage or restore an older backup; check the clocks, and take a new backup", "until", until.UTC())
	}
	t.tokensAhead = ahead
}
