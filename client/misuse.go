package client

import (
	"fmt"
	"log/slog"
	"runtime"

	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/logqueue"
)

// This file tells programmers of mistakes that no error result can report.

// warnOnce logs a line about the program, unless the connection has logged it before.
func (s *session) warnOnce(message string, args ...any) {
	if s.conn.misuses.isNew(message, args) {
		s.cfg.network.logger.Warn(message, args...)
	}
}

// warnIfFailed logs the final event of a call that nobody waits for, if the call was refused or its outcome is unknown.
// mu is held, and the logger may call the client, so another goroutine logs it.
func (s *session) warnIfFailed(ref Ref, e clientsession.Event) {
	if s.isClosing || e.Status != clientsession.Refused && e.Status != clientsession.Unknown {
		return
	}
	_, err := resultOf(ref.String(), e)
	s.conn.wg.Go(func() { s.warnOnce("a Signal, Broadcast or Release failed in the background", "err", err) })
}

// watchOwner logs where h was acquired if owner is garbage collected before h ends. owner is the only value
// through which the program can release h, and h must not refer to it. A method of owner that ends h keeps
// owner alive until it returns.
func watchOwner[T any](owner *T, h *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.end.Load() == nil {
		h.ownerWatch = runtime.AddCleanup(owner, (*hold).reportForgotten, h)
	}
}

// reportForgotten runs outside of any testing/synctest bubble, so it must not share the channels of the log's
// queue with the client. It uses a queue of its own.
func (h *hold) reportForgotten() {
	if h.endError() != nil || h.kept != nil && !h.kept.load().InProgram() {
		return
	}
	const message = "a hold was garbage collected without a release, so it stays held until the client closes"
	args := []any{"object", h.request.ref.String(), "acquired_at", h.from.callSite()}
	if queued, ok := h.session.cfg.network.logger.Handler().(logqueue.Handler); ok && h.session.conn.misuses.isNew(message, args[2:]) {
		nonblocking(slog.New(queued.Unwrap())).Warn(message, args...)
	}
}

// warnOfOtherSettings says that a method without an error result follows the stored settings of an object.
func (s *session) warnOfOtherSettings(ref Ref, own string, difference *MismatchError) {
	s.warnOnce("the cluster has other settings for an object than this program, and those of the cluster count",
		"object", ref.String(), "program", own, "difference", difference.Error())
}

// panicZero is for a method of a handle that the program has declared, as it would a value of package sync.
func panicZero(name, maker string) {
	panic(fmt.Sprintf("client: a zero %s has no name and no cluster; get one from %s", name, maker))
}
