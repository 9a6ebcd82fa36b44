package client

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"

	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/platform/logqueue"
)

// This file reports API misuse that cannot be returned as an error.

// warnOnce logs a warning about API misuse, once per connection.
func (s *session) warnOnce(message string, args ...any) {
	if s.conn.warnings.isNew(message, args) {
		s.cfg.network.Logger.Warn(message, args...)
	}
}

// warnIfFailed logs a fire-and-forget call that was rejected or has an unknown outcome. It logs from a
// new goroutine, because s.mu is held and the logger might call back into the client.
func (s *session) warnIfFailed(ref Ref, e clientsession.Event) {
	if s.isClosing || e.Status != clientsession.Refused && e.Status != clientsession.Unknown {
		return
	}
	_, err := resultOf(ref.String(), e)
	s.conn.wg.Go(func() { s.warnOnce("a Signal, Broadcast or Release failed in the background", "err", err) })
}

// watchOwner detects leaked holds. If the owner object is garbage collected while h is still held, the
// client logs where h was acquired.
//
// The owner must be the only value through which the program can release h. The hold must not
// reference the owner, or the owner would never be collected. Methods that release h must keep the
// owner alive until they return, to avoid a false leak report.
func watchOwner[T any](owner *T, h *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.end.Load() == nil {
		h.ownerWatch = runtime.AddCleanup(owner, (*hold).reportForgotten, h)
	}
}

// reportForgotten logs a leaked hold. It runs as a runtime cleanup, outside any testing/synctest
// bubble, and so cannot use the client's channels. It creates its own log queue instead.
func (h *hold) reportForgotten() {
	if h.endError() != nil || h.kept != nil && !h.kept.load().InProgram() {
		return
	}
	const message = "a hold was garbage collected without being released, so it stays held until the client closes"
	args := []any{"object", h.request.ref.String(), "acquired_at", h.from.callSite()}
	if queued, ok := h.session.cfg.network.Logger.Handler().(logqueue.Handler); ok && h.session.conn.warnings.isNew(message, args[2:]) {
		nonblocking(slog.New(queued.Unwrap())).Warn(message, args...)
	}
}

// warnOfOtherSettings warns that the client is ignoring the handle's settings and using those stored
// in the cluster.
func (s *session) warnOfOtherSettings(ref Ref, own string, difference *MismatchError) {
	s.warnOnce("object settings differ from those stored in the cluster; using the stored settings",
		"object", ref.String(), "program", own, "difference", difference.Error())
}

// panicZero reports the use of a zero-value handle, an easy mistake when porting code from package
// sync.
func panicZero(name, maker string) {
	panic(fmt.Sprintf("client: a zero %s is not usable; get one from %s", name, maker))
}

// panicOnError reports err on behalf of a method that cannot return an error. It does nothing if err is nil.
func panicOnError(ref Ref, err error) {
	if err != nil {
		panic(fmt.Errorf("client: %s: %w", ref, err))
	}
}

// loggedLines deduplicates log messages.
type loggedLines struct {
	mu    sync.Mutex
	lines map[string]struct{}
}

// maxLoggedLines limits how many distinct messages are remembered for deduplication. Once the limit is
// reached, new messages are dropped.
const maxLoggedLines = 256

// isNew records a message and reports whether it should be logged.
func (n *loggedLines) isNew(message string, args []any) bool {
	line := message + fmt.Sprint(args...)
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, done := n.lines[line]; done || len(n.lines) >= maxLoggedLines {
		return false
	}
	if n.lines == nil {
		n.lines = make(map[string]struct{})
	}
	n.lines[line] = struct{}{}
	return true
}
