package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/sleep"
)

const (
	// maxChunk is the maximum number of values per call to SendAll.
	maxChunk = 8 * core.MaxBatch

	// chunkTime is how long a chunk may take before the sender assumes that the channel is full.
	chunkTime = app.QuietPeriod / 2
)

// A sender implements send.
//
// SendAll does not reveal which value it is waiting for, but -w and the waiting notice apply to each
// value. The sender therefore interrupts a chunk that takes longer than chunkTime, and sends the next
// value on its own. It then doubles the chunk size for as long as the chunks finish in time.
type sender struct {
	*app.App
	*sendFlags
	name   string
	action string

	client        *client.Client
	channel       *client.Chan[[]byte]
	progress      *app.Progress
	chunkSize     int
	sent, unknown int // numbers of values; see client.SendError.Sent and Unknown
	skipped       int // number of blank lines that were not sent
}

// position returns the number of the next line or value to send, starting at 1.
func (s *sender) position() int { return s.sent + s.skipped + 1 }

// run sends args or, with --raw or --lines, standard input.
func (s *sender) run(ctx context.Context, c *client.Client, args []string) error {
	s.client, s.chunkSize = c, maxChunk
	s.channel = client.NewChan[[]byte](c, s.name, s.capacity, client.WithCodec(newRawCodec(s.codec)), client.WithPriority(s.priority))
	s.progress = s.NewProgress(s.action, 0, func(n int64) string { return display.Plural(int(n), s.unit()) + " sent" })
	defer s.progress.End()
	switch {
	case s.raw:
		return s.sendRaw(ctx)
	case s.lines:
		return s.sendLines(ctx)
	}
	values := make([][]byte, len(args))
	for i, arg := range args {
		values[i] = []byte(arg)
		if err := s.checkValue(fmt.Sprintf("value %d", i+1), values[i], jsonValueHint); err != nil {
			return err
		}
	}
	return s.sendValues(ctx, values)
}

// checkValue returns a failure if receivers could not decode value.
func (s *sender) checkValue(subject string, value []byte, hint string) error {
	err := checkEncoding(s.action, s.codec, subject, value, hint)
	if err != nil && s.sent == 0 { // otherwise withPosition reports the count
		app.AsFailure(err).Reason += " (nothing was sent)"
	}
	return err
}

func (s *sender) unit() string {
	if s.lines {
		return "line"
	}
	return "value"
}

// withPosition adds the sender's position to err, which reports a failure or a signal. The position says how many
// values were sent, which ones have an unknown outcome, and where to resume.
func (s *sender) withPosition(err error) error {
	if s.sent+s.unknown == 0 {
		return err
	}
	if code, ok := errors.AsType[app.ExitCode](err); ok {
		s.Log() // makes the message non-blocking, so that a full pipe cannot delay the exit
		signal := app.SignalError{Sig: syscall.Signal(code - app.ExitSignal)}
		err = &app.Failure{Action: s.action, Reason: signal.Error(), Code: int(code)}
	}
	f, ok := errors.AsType[*app.Failure](err)
	if !ok {
		return err
	}
	if s.sent > 0 {
		f.Reason += fmt.Sprintf(" (%d already sent)", s.sent)
	}
	var hint string
	switch unit, next := s.unit(), s.position(); {
	case s.unknown > 1:
		hint = fmt.Sprintf("%[1]ss %[2]d to %[3]d may have been sent; if duplicates are acceptable, resume at %[1]s %[2]d", unit, next, next+s.unknown-1)
	case s.unknown == 1:
		hint = fmt.Sprintf("%[1]s %[2]d may have been sent; if a duplicate is acceptable, resume at %[1]s %[2]d", unit, next)
	default:
		hint = fmt.Sprintf("resume at %s %d", unit, next)
	}
	if s.lines {
		hint += fmt.Sprintf(" (tail -n +%d)", s.position())
	}
	f.Hint = strings.TrimPrefix(f.Hint+"; "+hint, "; ")
	return err
}

func (s *sender) sendValues(ctx context.Context, values [][]byte) error {
	terminal, _ := s.Stdin.(io.Writer)
	typed := s.lines && app.IsTerminal(terminal) // progress would overwrite what the user types
	for len(values) > 0 {
		size, before, began := min(s.chunkSize, len(values)), s.sent, time.Now()
		var err error
		if size == 1 || s.nonblock || s.after > 0 || s.priority != 0 { // SendAll has no such options
			size, err = 1, s.sendOne(ctx, values[0])
		} else {
			err = s.sendChunk(ctx, values[:size])
		}
		if err != nil {
			return err
		}
		n := s.sent - before
		values = values[n:]
		s.chunkSize = min(2*s.chunkSize, maxChunk)
		if n < size || time.Since(began) >= chunkTime {
			s.chunkSize = 1
		}
		if !typed {
			s.progress.Add(int64(n))
		}
	}
	return nil
}

// sendChunk sends the given values in order, and stops at the first one that blocks or is rejected. That value is
// left to sendOne, which waits or reports the reason.
func (s *sender) sendChunk(ctx context.Context, values [][]byte) error {
	chunkCtx, interrupt := context.WithCancel(ctx)
	began := time.Now()
	if s.wait > 0 {
		defer app.RunAfter(time.Duration(s.wait), interrupt)()
	}
	stopNotice := s.startNotice(ctx, s.App, s.obstacle, s.action)
	stopLimit := app.RunAfter(chunkTime, func() {
		// If there is an outage, wait for it to end. Interrupting now would leave the in-flight values with an
		// unknown outcome.
		for s.client.Ping(chunkCtx) != nil {
			if !sleep.For(chunkCtx, chunkTime) {
				return
			}
		}
		interrupt()
	})
	n, err := s.channel.SendAll(chunkCtx, slices.Values(values))
	interrupt()
	stopLimit()
	stopNotice()
	s.sent += n
	if e, ok := errors.AsType[*client.SendError](err); ok && e.Unknown > 0 {
		s.unknown = e.Unknown
		return app.SessionError(s.action, client.ErrUnknown)
	}
	if n == 0 && errors.Is(err, context.Canceled) && s.wait > 0 && time.Since(began) >= time.Duration(s.wait) {
		return s.gaveUp(ctx, s.App, s.client, s.obstacle, s.action)
	}
	return nil
}

func (s *sender) sendOne(ctx context.Context, v []byte) error {
	err := s.selectCase(ctx, s.App, s.client, s.channel.OnSendAfter(v, time.Duration(s.after)), s.obstacle, s.action)
	switch f, failed := errors.AsType[*app.Failure](err); {
	case err == nil:
		s.sent++
	case failed && errors.Is(f.Err, client.ErrUnknown):
		s.unknown = 1
	case failed && f.Code == app.ExitRefused && s.after > 0:
		ctx, cancel := s.WithAnswerTimeout(ctx)
		defer cancel()
		if d, err := s.client.Describe(ctx, client.KindChan, s.name); err == nil && d.Limit == 0 && f.Hint == "" {
			f.Reason = "--after needs a capacity of 1 or more, but the channel has no buffer"
		}
	}
	return app.WithMismatchHint(err, "channel", s.name)
}

// obstacle returns why the send is blocked. It also clears the progress line, because the caller is about
// to print that reason.
func (s *sender) obstacle(ctx context.Context) string {
	s.progress.End()
	return sendBlockedText(ctx, s.client, s.name)
}

// sendBlockedText returns why a sender has to wait, or "" if the cluster does not respond.
func sendBlockedText(ctx context.Context, c *client.Client, name string) string {
	d, err := c.Describe(ctx, client.KindChan, name)
	switch {
	case errors.Is(err, client.ErrNotFound):
		return "there is no such channel yet; pass --capacity N to create it"
	case err != nil:
		return ""
	case d.Limit == 0:
		return "the channel is unbuffered and has no receiver; pass --capacity N to create a new channel with a buffer"
	}
	s := fmt.Sprintf("the channel has %d of %s", d.Held, display.Plural(int(d.Limit), "element"))
	if d.Unacked > 0 {
		s += fmt.Sprintf(", %d of them not acknowledged yet", d.Unacked)
	}
	return s + display.Unready(d.Delayed, d.SetAside)
}
