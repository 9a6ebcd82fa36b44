package console

import (
	"bytes"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// This file implements the server-sent event streams that update live pages. The events are:
//
//	page  the data is the new content of the HTML element "live"
//	same  nothing has changed; sent because console.js treats silence as a lost connection
//	end   the user is no longer signed in
//	full  the node has too many streams

const (
	eventStream = "text/event-stream"

	// A stream sends at least one event per updateInterval. The delay between page updates is pauseFactor times the
	// duration of an update, but at least updateInterval and at most maxUpdateInterval.
	updateInterval    = 2 * time.Second
	maxUpdateInterval = 30 * time.Second
	pauseFactor       = 400

	// Limits on the number of open streams per node.
	maxStreams          = 64
	streamsPerPrincipal = 32
)

// serveEvents sends a page's content whenever it changes, until the browser disconnects, the user's
// credentials expire, or the node stops.
func (c *Console) serveEvents(w http.ResponseWriter, r *http.Request, first *view, p page) {
	w.Header().Set("Content-Type", eventStream)
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx would buffer the events
	if first.User.Check() != nil {
		_ = writeEvent(w, "end", nil) // the stream ends either way
		return
	}
	if !c.streams.enter(first.User.Principal) {
		_ = writeEvent(w, "full", nil)
		return
	}
	defer c.streams.leave(first.User.Principal)
	var last []byte
	var pace pacer
	for {
		content, err := last, error(nil)
		if began := time.Now(); !began.Before(pace.next) {
			v := *first
			c.load(r, &v, p)
			content, err = c.render(&v, p.template, "live")
			pace.recordDuration(time.Since(began) - v.idle)
		}
		switch {
		// Check the credentials after loading the page, so that data read after they expired is never sent.
		case first.User.Check() != nil:
			_ = writeEvent(w, "end", nil)
			return
		case err != nil:
			c.cfg.Logger.ErrorContext(r.Context(), "failed to render console page", "err", err)
		case bytes.Equal(content, last):
			err = writeEvent(w, "same", nil)
		default:
			err = writeEvent(w, "page", content)
		}
		if err != nil {
			return
		}
		last = content
		select {
		case <-time.After(min(time.Until(pace.next), updateInterval)):
		case <-r.Context().Done():
			return
		case <-c.stopping:
			return
		}
	}
}

// A pacer spaces the updates of a page so that their cost stays small, however large the cluster is.
type pacer struct {
	next time.Time     // when the next update is due
	took time.Duration // how long the previous update took
}

// recordDuration records how long an update took, and schedules the next one. It uses the shorter of the last two
// durations, because a single slow update may only mean that the node was busy.
func (p *pacer) recordDuration(took time.Duration) {
	p.next = time.Now().Add(min(max(pauseFactor*min(took, p.took), updateInterval), maxUpdateInterval))
	p.took = took
}

// writeEvent sends one event. It writes each line of data as a separate data field, so that an empty line in data
// cannot terminate the event.
func writeEvent(w http.ResponseWriter, name string, data []byte) error {
	event := fmt.Appendf(make([]byte, 0, len(data)+len(data)/4), "event: %s\ndata:\n", name)
	for line := range bytes.Lines(bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))) {
		event = append(event, "data: "...)
		event = append(event, bytes.TrimSuffix(line, []byte("\n"))...)
		event = append(event, '\n')
	}
	control := http.NewResponseController(w)
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = control.SetWriteDeadline(time.Now().Add(ioTimeout))
	if _, err := w.Write(append(event, '\n')); err != nil {
		return fmt.Errorf("send event: %w", err)
	}
	if err := control.Flush(); err != nil {
		return fmt.Errorf("send event: %w", err)
	}
	return nil
}

// A streamCounter limits the number of open event streams. The zero value is ready to use.
type streamCounter struct {
	mu          sync.Mutex
	total       int
	byPrincipal map[string]int
}

// enter counts a new stream, unless there are too many. The per-user limit does not apply to users without
// a principal.
func (s *streamCounter) enter(principal string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total == maxStreams || principal != "" && s.byPrincipal[principal] == streamsPerPrincipal {
		return false
	}
	if s.byPrincipal == nil {
		s.byPrincipal = map[string]int{}
	}
	s.total++
	s.byPrincipal[principal]++
	return true
}

func (s *streamCounter) leave(principal string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total--
	if s.byPrincipal[principal]--; s.byPrincipal[principal] == 0 {
		delete(s.byPrincipal, principal)
	}
}
