package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// This file handles a handle whose settings differ from the stored ones, in methods that cannot report the mismatch.
//
// Such a method must obey both settings. It therefore acquires from two objects: the stored one, and a companion that
// is named after the handle's settings, such as "db@limit=2". All processes with those settings share the companion,
// and the cluster removes it once it is idle. The companion comes first, so that a denied call takes nothing away from
// the processes that use the stored settings.
//
// Overwriting the stored settings would be simpler. However, the old release's calls would then fail or slow down, and
// the change would outlast a rollback.

// companionIdleTimeout matches the time for which the cluster keeps an idle limiter.
const companionIdleTimeout = time.Minute

// warnOfMismatch tells the user why a higher setting has no effect, and why a companion exists.
func (s *session) warnOfMismatch(ref Ref, own string, difference *MismatchError) {
	s.warnOnce("object settings differ from those stored in the cluster; applying the stricter settings",
		"object", ref.String(), "program", own, "difference", difference.Error())
}

// tryStricter implements TryAcquire. The result has no hold if the permits are not available.
func (s *Semaphore) tryStricter(n int64) permits {
	from := callOrigin()
	try := func(name string, limit int64, cfg handleConfig) (*hold, error) {
		r := (&Semaphore{name: name, limit: limit, cfg: cfg}).request(n)
		if r.invalid != nil {
			return nil, opError(r.ref, r.invalid)
		}
		return s.session.waitForHold(context.Background(), r, from, true)
	}
	p := permits{n: n}
	h, err := try(s.name, s.limit, s.cfg)
	for m, differs := errors.AsType[*MismatchError](err); differs; m, differs = errors.AsType[*MismatchError](err) {
		s.session.warnOfMismatch(s.ref(), fmt.Sprint("limit ", s.limit), m)
		if n > s.limit {
			return p
		}
		if s.limit < m.Limit && p.companion == nil {
			cfg := s.cfg
			cfg.idleTimeout = companionIdleTimeout
			if p.companion = s.session.tryResult(try(core.SemaphoreCompanion(s.name, s.limit), s.limit, cfg)); p.companion == nil {
				return p
			}
		}
		h, err = try(s.name, m.Limit, s.cfg)
	}
	if errors.Is(err, errAboveLimit) && n <= s.limit { // only the stored limit is too low, so the program has no bug
		err = ErrBusy
	}
	if p.companion != nil && (err != nil || h.Err() != nil) {
		s.session.releaseUnused(p.companion)
	}
	p.hold = s.session.tryResult(h, err)
	return p
}

// takeStricter calls take, which takes n tokens, for l. After a mismatch, it calls take for the companion and then for
// the stored limiter.
func (l *Limiter) takeStricter(n int, take func(*Limiter) error) error {
	for {
		err := take(l)
		m, differs := errors.AsType[*MismatchError](err)
		if !differs {
			return err
		}
		l.session.warnOfMismatch(l.ref(), fmt.Sprintf("rate %v, burst %d", l.bucket.GetRate(), l.bucket.GetBurst()), m)
		name := core.LimiterCompanion(l.name, l.bucket.GetRate(), l.bucket.GetBurst())
		companion := &Limiter{session: l.session, name: name, bucket: l.bucket, cfg: l.cfg}
		if err := take(companion); err != nil {
			return err
		}
		if err = take(&Limiter{session: l.session, name: l.name, cfg: l.cfg}); err != nil {
			companion.refund(&coordv1.LimiterOp{Verb: coordv1.LimiterVerb_LIMITER_VERB_ADJUST, Tokens: -int64(n)})
		}
		if !errors.Is(err, ErrNotFound) { // start over if the limiter was just removed
			return err
		}
	}
}
