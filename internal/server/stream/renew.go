package stream

import (
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/replica"
)

// renew proposes a renewal of the stream's session. It needs no secret, because the Attach has
// already verified one.
func (a *attachment) renew() error {
	if a.renewing.Swap(true) {
		return apierror.Invalid("stream", "the previous renewal has not been answered yet", "wait for its response, or call Renew")
	}
	var ttl int64 // 0 if the session has ended
	a.server.cfg.Replica.Leases(func(of func(core.SessionID) (machine.Secret, int64, bool)) { _, ttl, _ = of(a.session) })
	a.server.cfg.Renewals.Submit([]core.SessionID{a.session}, replica.RenewalDelay(time.Duration(ttl)), func(results []machine.Renewal, err error) {
		if err != nil {
			a.proposalFailed(err)
			return
		}
		a.renewing.Store(false)
		a.renewed(results[0])
	})
	return nil
}
