package client

import (
	"context"
	"database/sql/driver"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// This file defines the values stored in a hold's context: the fencing token and the lineage. The
// lineage lists the locks and other holds that the running code has acquired. Because blocked code
// cannot release its holds, the cluster can use the lineage to detect deadlocks.

// A Token is a fencing token: a number that increases each time a lock is acquired exclusively. A
// database or service that remembers the highest token it has seen can reject late writes from earlier
// holders. Send the token with every write, and before any read that a write depends on. Package
// coordd.dev/client/fence implements these checks.
//
// Tokens are less than 2^63, so they fit in a BIGINT column. The zero value means "no token".
type Token uint64

// String returns t as a decimal number.
func (t Token) String() string { return strconv.FormatUint(uint64(t), 10) }

// Value implements [driver.Valuer], so a Token can be passed as an argument to a SQL statement. It
// returns an error for the zero Token, which provides no fencing.
func (t Token) Value() (driver.Value, error) {
	if t == 0 || t > math.MaxInt64 {
		return nil, fmt.Errorf("fencing token %d: %w: only exclusive holds have a fencing token", uint64(t), ErrInvalid)
	}
	return int64(t), nil
}

type tokenKey struct{}

// TokenFrom returns the fencing token stored in ctx, if any. With nested holds, it returns the token
// of the most recently acquired one.
func TokenFrom(ctx context.Context) (Token, bool) {
	t, ok := ctx.Value(tokenKey{}).(Token)
	return t, ok
}

// ContextWithToken returns a copy of ctx that carries t. Use it in servers that receive a fencing
// token with each request.
func ContextWithToken(ctx context.Context, t Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

// ContextWithHold returns a copy of ctx that carries h and is also cancelled when h is lost or
// released. Use it instead of [Hold.Context] when the protected work already has a context, such as a
// request context.
func ContextWithHold(ctx context.Context, h *Hold) context.Context {
	ctx, _ = h.hold.within(ctx)
	return ctx
}

// contextWithHold returns a copy of ctx that carries h. Releasing or losing h does not cancel the
// returned context.
func contextWithHold(ctx context.Context, h *hold) context.Context {
	return &holdContext{ctx, lineage{hold: h, next: lineageOf(ctx)}}
}

// A holdContext is like two calls of context.WithValue, but needs only one allocation.
type holdContext struct {
	context.Context //nolint:containedctx // the parent
	lineage         lineage
}

func (c *holdContext) Value(key any) any {
	switch token := c.lineage.hold.token; {
	case key == lineageKey{}:
		return &c.lineage
	case key == tokenKey{} && token != 0:
		return token
	}
	return c.Context.Value(key)
}

type lineageKey struct{}

// A lineage is a linked list of the holds that a context carries, most recent first.
type lineage struct {
	hold   *hold   // nil if the hold belongs to another process
	remote holdRef // set if hold is nil
	next   *lineage

	// If hold.within created this entry, parent is the context passed to it and child is the context it returned.
	parent, child context.Context         //nolint:containedctx // see survivingRelease
	cancel        context.CancelCauseFunc // cancels child
}

func lineageOf(ctx context.Context) *lineage {
	l, _ := ctx.Value(lineageKey{}).(*lineage)
	return l
}

// ContextWithoutLineage returns a copy of ctx that the deadlock detector does not associate with any
// locks. Use it when you start background work while holding a lock and do not wait for that work to
// finish.
//
// A context's lineage lists the locks and other holds that the context was derived from. When a call
// blocks, the deadlock detector assumes that these holds cannot be released until the call returns.
// That assumption is wrong for a background goroutine, because the holder can unlock without waiting
// for it. Removing the lineage prevents false deadlock reports.
func ContextWithoutLineage(ctx context.Context) context.Context {
	return context.WithValue(ctx, lineageKey{}, (*lineage)(nil))
}

// LineageFrom returns the IDs of the holds that ctx carries, most recent first. It returns at most 64
// IDs. Use it to extend deadlock detection across processes: send the IDs along with a request, and
// have the receiving process pass them to [ContextWithLineage].
func LineageFrom(ctx context.Context) []HoldID {
	var ids []HoldID
	for l := lineageOf(ctx); l != nil && len(ids) < core.MaxLineage; l = l.next {
		id := l.remote.text()
		if h := l.hold; h != nil {
			if h.id.seq == 0 || h.endError() != nil {
				continue
			}
			id = holdRef{h.session.conn.pool.ClusterID(), h.id}.text()
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// ContextWithLineage returns a copy of ctx that also carries another process's holds, as returned by
// [LineageFrom]. Use it when that process keeps its locks while it waits for this one to finish some
// work. Holds that have ended or belong to a different cluster are ignored.
func ContextWithLineage(ctx context.Context, holds ...HoldID) (context.Context, error) {
	l := lineageOf(ctx)
	for _, id := range slices.Backward(holds) {
		remote, err := id.parse()
		if err != nil {
			return nil, fmt.Errorf("lineage: %w", err)
		}
		l = &lineage{remote: remote, next: l}
	}
	return context.WithValue(ctx, lineageKey{}, l), nil
}

// A HoldID identifies a hold across processes. It consists of letters, digits, dashes and dots.
type HoldID string

// A holdRef is a parsed HoldID.
type holdRef struct {
	cluster string
	id      holdID
}

func (r holdRef) text() HoldID {
	return HoldID(fmt.Sprintf("%s.%s.%d", r.cluster, sessionID(r.id.session), r.id.seq))
}

func (h HoldID) parse() (holdRef, error) {
	bad := fmt.Errorf("%w: hold id %q is not in cluster.session.seq format", ErrInvalid, string(h))
	parts := strings.Split(string(h), ".")
	if len(h) > core.MaxName || len(parts) != 3 || parts[0] == "" {
		return holdRef{}, bad
	}
	session, serr := SessionID(parts[1]).parse()
	seq, qerr := strconv.ParseUint(parts[2], 10, 64)
	if serr != nil || qerr != nil || seq == 0 {
		return holdRef{}, bad
	}
	return holdRef{parts[0], holdID{session, seq}}, nil
}

// An origin records where a request was made. For methods that take no context, only the callers and
// syncStyle fields are set.
type origin struct {
	ctx     context.Context //nolint:containedctx // Hold.Context inherits its values
	callers [4]uintptr      // the call stack, for a DeadlockError and for watchOwner
	trace   []byte          // context of the hold's span, or nil

	syncStyle bool // the program gets neither a context nor a Hold, so it cannot be told about a loss

	lineage []*coordv1.NamedHold // the holds that ctx carries
	site    string               // file:line of the call; set only if there is a lineage
}

// callOrigin returns the origin for mustAcquire and tryAcquire.
func callOrigin() (o origin) {
	runtime.Callers(4, o.callers[:]) // skip Callers, callOrigin, its caller and the handle's method
	o.syncStyle = true
	return o
}

// addLineage records the most recently acquired holds that ctx carries. It skips holds that are no
// longer active or that belong to a different cluster.
func (o *origin) addLineage(ctx context.Context, s *session) {
	for l := lineageOf(ctx); l != nil && len(o.lineage) < core.MaxLineage; l = l.next {
		id, site := l.remote.id, ""
		if h := l.hold; h != nil {
			if h.session.conn != s.conn || h.id.seq == 0 || h.endError() != nil {
				continue
			}
			id, site = h.id, h.from.callSite()
		} else if l.remote.cluster != s.conn.pool.ClusterID() {
			continue
		}
		listed := slices.ContainsFunc(o.lineage, func(n *coordv1.NamedHold) bool {
			return n.GetSessionId() == id.session && n.GetSeq() == id.seq
		})
		if !listed {
			o.lineage = append(o.lineage, &coordv1.NamedHold{SessionId: id.session, Seq: id.seq, Site: site})
		}
	}
	if len(o.lineage) > 0 {
		o.site = o.callSite()
	}
}

// callSite returns the file:line of the first caller outside this package, or "" if it is unknown.
func (o *origin) callSite() string {
	frames := runtime.CallersFrames(o.callers[:])
	for more := o.callers[0] != 0; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if f.PC != 0 && !strings.HasPrefix(f.Function, "coordd.dev/client.") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
	return ""
}

// checkSelfDeadlock returns a *DeadlockError if r conflicts with a hold that ctx already carries. The
// check is purely local.
func checkSelfDeadlock(ctx context.Context, s *session, r *acquireRequest) error {
	var holds []Ref
	conflict := false
	for l := lineageOf(ctx); l != nil; l = l.next {
		h := l.hold
		if h == nil || h.session.conn != s.conn || h.endError() != nil {
			continue
		}
		held := h.request.ref
		held.At = h.from.callSite()
		holds = append(holds, held)
		conflict = conflict || r.conflictsWith(h.request)
	}
	if !conflict {
		return nil
	}
	s.mu.Lock()
	id := s.lease.id
	s.mu.Unlock()
	self := Holder{Session: sessionID(id), Name: s.cfg.name, Metadata: s.cfg.metadata}
	return &DeadlockError{Cycle: []Wait{{Who: self, Holds: holds, Wants: r.ref}}}
}
