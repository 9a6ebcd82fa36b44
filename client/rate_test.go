package client_test

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// A limiter is one of x/time/rate or one of ours.
type limiter interface {
	Allow() bool
	AllowN(n int) bool
	Wait(ctx context.Context) error
	WaitN(ctx context.Context, n int) error
	Reserve() reservation
	ReserveN(n int) reservation
	SetLimit(r rate.Limit)
	SetBurst(b int)
	Limit() rate.Limit
	Burst() int
	Tokens() float64
}

type reservation interface {
	OK() bool
	Delay() time.Duration
	Cancel()
}

type theirLimiter struct{ *rate.Limiter }

func (l theirLimiter) AllowN(n int) bool          { return l.Limiter.AllowN(time.Now(), n) }
func (l theirLimiter) Reserve() reservation       { return l.Limiter.Reserve() }
func (l theirLimiter) ReserveN(n int) reservation { return l.Limiter.ReserveN(time.Now(), n) }

type ourLimiter struct{ *client.Limiter }

func (l ourLimiter) Reserve() reservation       { return l.Limiter.Reserve() }
func (l ourLimiter) ReserveN(n int) reservation { return l.Limiter.ReserveN(n) }

// A rateStatement is something that holds for x/time/rate, with a program that shows it.
type rateStatement struct {
	says  string // after the name in whose documentation it stands
	rate  rate.Limit
	burst int
	empty bool // the burst is taken first
	zero  bool // the program gets the zero value
	run   func(l limiter) []any
	want  string

	ours, because string // if ours differs on purpose
}

// waited calls WaitN, and says how and when it ended. A timeout of 0 is none.
func waited(l limiter, n int, timeout time.Duration) string {
	ctx := context.Background()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return timed(func() error { return l.WaitN(ctx, n) })
}

// canceledWait is like waited for a Wait that is canceled after d.
func canceledWait(l limiter, d time.Duration) string {
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(d, cancel).Stop()
	return timed(func() error { return l.Wait(ctx) })
}

func timed(f func() error) string {
	began, how := time.Now(), "ok"
	if err := f(); err == context.Canceled { //nolint:errorlint // callers of x/time/rate can compare it
		how = "canceled"
	} else if err != nil {
		how = "error"
	}
	return fmt.Sprint(how, "@", time.Since(began).Round(10*time.Millisecond))
}

// begin calls f in a goroutine, and returns when that blocks or ends.
func begin[T any](f func() T) <-chan T {
	result := make(chan T, 1)
	go func() { result <- f() }()
	synctest.Wait()
	return result
}

var rateStatements = []rateStatement{
	{says: "Limit: it counts events in a second, and bounds their frequency", rate: 4, burst: 1, empty: true, want: "ok@250ms ok@250ms",
		run: func(l limiter) []any { return []any{waited(l, 1, 0), waited(l, 1, 0)} }},
	{says: "Limit: at 0 nothing passes, once the first burst is spent", burst: 1, want: "true canceled@3s false",
		run: func(l limiter) []any { return []any{l.Allow(), canceledWait(l, 3*time.Second), l.Allow()} }},
	{says: "Inf, Limiter, Burst, WaitN: at the infinite rate everything passes, and the burst does not matter", rate: client.Inf, want: "true ok@0s 0s",
		run: func(l limiter) []any {
			return []any{l.AllowN(1e6), waited(l, 1e6, time.Second), l.ReserveN(1e6).Delay()}
		}},
	{says: "Every: it turns the shortest gap between events into a rate", rate: client.Every(200 * time.Millisecond), burst: 1, empty: true, want: "5 ok@200ms",
		run: func(l limiter) []any { return []any{l.Limit(), waited(l, 1, 0)} }},
	{says: "Limiter, NewLimiter: the bucket begins full, gains r a second, and holds no more than b", rate: 2, burst: 3, want: "true false 2 3",
		run: func(l limiter) []any {
			got := []any{l.AllowN(3), l.Allow()}
			for range 2 {
				time.Sleep(time.Second)
				got = append(got, l.Tokens())
			}
			return got
		}},
	{says: "Limiter: over a long time, r events a second and one burst pass", rate: 10, burst: 5, want: "35",
		run: func(l limiter) []any {
			n := 0
			for range 7 {
				for l.Allow() {
					n++
				}
				time.Sleep(501 * time.Millisecond)
			}
			return []any{n}
		}},
	{says: "Limiter: the zero value can be used, and lets nothing pass", zero: true, want: "false error@0s false 0 0 0",
		run: func(l limiter) []any {
			return []any{l.Allow(), waited(l, 1, 0), l.Reserve().OK(), l.Limit(), l.Burst(), l.Tokens()}
		}},
	{says: "Limiter, Reserve, Wait: each of the three main methods takes one token", rate: 1, burst: 5, want: "true 4 true 3 <nil> 2",
		run: func(l limiter) []any {
			return []any{l.Allow(), l.Tokens(), l.Reserve().OK(), l.Tokens(), l.Wait(context.Background()), l.Tokens()}
		}},
	{says: "Limiter: their forms with N take n", rate: 1, burst: 10, want: "true 8 true 5 ok@0s 1",
		run: func(l limiter) []any {
			return []any{l.AllowN(2), l.Tokens(), l.ReserveN(3).OK(), l.Tokens(), waited(l, 4, 0), l.Tokens()}
		}},
	{says: "Limiter, Allow: without a token Allow says no", rate: 1, burst: 1, want: "true false",
		run: func(l limiter) []any { return []any{l.Allow(), l.Allow()} }},
	{says: "Limiter, Reservation: without a token Reserve promises a later one, and says when", rate: 1, burst: 1, empty: true, want: "true 1s",
		run: func(l limiter) []any { r := l.Reserve(); return []any{r.OK(), r.Delay()} }},
	{says: "Limiter, WaitN: without tokens Wait blocks until they are there", rate: 1, burst: 2, empty: true, want: "ok@1s ok@2s",
		run: func(l limiter) []any { return []any{canceledWait(l, time.Hour), waited(l, 2, 0)} }},
	{says: "Limiter, WaitN: a canceled context ends the wait with an error", rate: 1, burst: 1, empty: true, want: "canceled@500ms 0.5",
		run: func(l limiter) []any { return []any{canceledWait(l, 500*time.Millisecond), l.Tokens()} }},
	{says: "Limiter: goroutines can share it", rate: 1, burst: 20, want: "20",
		run: func(l limiter) []any {
			var wg sync.WaitGroup
			var n atomic.Int32
			for range 50 {
				wg.Go(func() {
					if l.Allow() {
						n.Add(1)
					}
				})
			}
			wg.Wait()
			return []any{n.Load()}
		}},
	{says: "AllowN: it says whether n events may happen, and events that are dropped cost nothing", rate: 1, burst: 5, want: "true false true",
		run: func(l limiter) []any { return []any{l.AllowN(3), l.AllowN(3), l.AllowN(2)} }},
	{says: "Limit, Burst: they return the settings", rate: 2.5, burst: 7, want: "2.5 7 true 2.5 7",
		run: func(l limiter) []any { return []any{l.Limit(), l.Burst(), l.Allow(), l.Limit(), l.Burst()} }},
	{says: "Burst, ReserveN, WaitN: no call gets more than the burst", rate: 100, burst: 3, want: "false false error@0s true",
		run: func(l limiter) []any { return []any{l.AllowN(4), l.ReserveN(4).OK(), waited(l, 4, 0), l.AllowN(3)} }},
	{says: "Burst: at 0 nothing passes", rate: 100, want: "false false error@0s",
		run: func(l limiter) []any { return []any{l.Allow(), l.Reserve().OK(), waited(l, 1, 0)} }},
	{says: "ReserveN: it says how long to wait, and later calls have to reckon with it", rate: 2, burst: 2, want: "0s 1s 1.5s false ok@2s",
		run: func(l limiter) []any {
			return []any{l.ReserveN(2).Delay(), l.ReserveN(2).Delay(), l.Reserve().Delay(), l.Allow(), waited(l, 1, 0)}
		}},
	{says: "ReserveN: a caller that sleeps for each delay keeps the rate and drops nothing", rate: 5, burst: 1, want: "1s",
		run: func(l limiter) []any {
			began := time.Now()
			for range 6 {
				time.Sleep(l.ReserveN(1).Delay())
			}
			return []any{time.Since(began)}
		}},
	{says: "SetBurst, SetBurstAt: it changes the burst", rate: 10, burst: 1, want: "5 ok@400ms",
		run: func(l limiter) []any { l.SetBurst(5); return []any{l.Burst(), waited(l, 5, 0)} }},
	{says: "SetLimit, SetLimitAt: it changes the rate", rate: 1, burst: 1, empty: true, want: "10 ok@100ms",
		run: func(l limiter) []any { l.SetLimit(10); return []any{l.Limit(), waited(l, 1, 0)} }},
	{says: "SetLimitAt: an earlier Reserve may not follow the new rate", rate: 1, burst: 1, empty: true, want: "1s 4s",
		run: func(l limiter) []any { r := l.Reserve(); l.SetLimit(0.5); return []any{r.Delay(), l.Reserve().Delay()} }},
	{says: "SetLimitAt: an earlier Wait may not follow the new rate", rate: 1, burst: 1, empty: true, want: "ok@1s",
		ours: "ok@2s", because: "a waiter has a place in the queue and no fixed time",
		run: func(l limiter) []any {
			w := begin(func() string { return waited(l, 1, 0) })
			l.SetLimit(0.5)
			return []any{<-w}
		}},
	{says: "SetLimitAt: an earlier Wait may not follow the new burst", rate: 2, burst: 2, empty: true, want: "ok@1s",
		ours: "error@0s", because: "the bucket will never hold its tokens",
		run: func(l limiter) []any {
			w := begin(func() string { return waited(l, 2, 0) })
			l.SetBurst(1)
			return []any{<-w}
		}},
	{says: "Tokens, TokensAt: it returns what is available", rate: 4, burst: 2, want: "2 true 0 true -1 -3 ok@750ms 0",
		run: func(l limiter) []any {
			got := []any{l.Tokens(), l.AllowN(2), l.Tokens(), l.Reserve().OK(), l.Tokens()}
			w := begin(func() string { return waited(l, 2, 0) })
			return append(got, l.Tokens(), <-w, l.Tokens())
		}},
	{says: "WaitN: it fails if the tokens are expected after the deadline", rate: 1, burst: 1, empty: true, want: "error@0s error@0s ok@2s ok@1s",
		run: func(l limiter) []any {
			alone := waited(l, 1, 900*time.Millisecond)
			ahead := begin(func() string { return waited(l, 1, 0) })
			return []any{alone, waited(l, 1, 1900*time.Millisecond), waited(l, 1, 2100*time.Millisecond), <-ahead}
		}},
	{says: "Reservation, Cancel, CancelAt: canceling makes room for other events", rate: 1, burst: 3, empty: true, want: "ok@1s",
		run: func(l limiter) []any { l.ReserveN(3).Cancel(); return []any{waited(l, 1, 0)} }},
	{says: "CancelAt: later reservations limit what it can undo", rate: 1, burst: 1, empty: true, want: "2s 3s",
		run: func(l limiter) []any {
			first, second := l.Reserve(), l.Reserve()
			first.Cancel()
			return []any{second.Delay(), l.Reserve().Delay()}
		}},
	{says: "CancelAt: it undoes as much as it can, also after a change of the rate", rate: 1, burst: 1, empty: true, want: "0",
		ours: "-1", because: "the change takes the tokens of all reservations at once",
		run: func(l limiter) []any { r := l.Reserve(); l.SetLimit(2); r.Cancel(); return []any{l.Tokens()} }},
	{says: "Delay, DelayFrom: it returns what is left of the wait, and 0 when it is time to act", rate: 1, burst: 1, empty: true, want: "1s 400ms 0s",
		run: func(l limiter) (got []any) {
			r := l.Reserve()
			for range 3 {
				got = append(got, r.Delay())
				time.Sleep(600 * time.Millisecond)
			}
			return got
		}},
	{says: "OK, InfDuration, DelayFrom: if it is not OK, the delay is infinite and Cancel has no effect", rate: 1, burst: 1, empty: true, want: "false true 0",
		run: func(l limiter) []any {
			r := l.ReserveN(2)
			r.Cancel()
			return []any{r.OK(), r.Delay() == rate.InfDuration, l.Tokens()}
		}},
	{says: "OK: it says whether the tokens come within the longest wait", rate: rate.Every(300 * 24 * time.Hour), burst: 1, empty: true, want: "true true",
		ours: "true false", because: "the longest wait is 366 days",
		run: func(l limiter) []any { return []any{l.Reserve().OK(), l.Reserve().OK()} }},

	{says: "undocumented: 0 tokens wait for a debt", rate: 1, burst: 1, empty: true, want: "true true false 1s ok@1s",
		ours: "true true true 0s ok@0s", because: "work that costs nothing needs no call",
		run: func(l limiter) []any {
			return []any{l.AllowN(0), l.Reserve().OK(), l.AllowN(0), l.ReserveN(0).Delay(), waited(l, 0, 0)}
		}},
	{says: "undocumented: a negative number returns tokens", rate: 1, burst: 1, empty: true, want: "ok@0s 1",
		ours: "error@0s 0", because: "Adjust returns tokens",
		run: func(l limiter) []any { return []any{waited(l, -1, 0), l.Tokens()} }},
	{says: "undocumented: a waiter keeps its time if one before it gives up", rate: 1, burst: 1, empty: true, want: "ok@2s canceled@500ms",
		ours: "ok@1s canceled@500ms", because: "it moves up in the queue",
		run: func(l limiter) []any {
			first := begin(func() string { return canceledWait(l, 500*time.Millisecond) })
			return []any{waited(l, 1, 0), <-first}
		}},
	{says: "undocumented: the zero value can be given settings", zero: true, want: "true",
		ours: "false", because: "it has neither a name nor a cluster",
		run: func(l limiter) []any { return []any{panicOf(func() { l.SetLimit(1) }) == nil} }},
}

// observe runs the program of s and returns its results, rounded.
func (s rateStatement) observe(l limiter) string {
	if s.empty && !l.AllowN(s.burst) {
		return "the bucket does not begin full"
	}
	got := s.run(l)
	for i, v := range got {
		switch v := v.(type) {
		case time.Duration:
			got[i] = v.Round(10 * time.Millisecond)
		case float64:
			got[i] = float64(int(math.Round(v*10))) / 10
		}
	}
	return strings.TrimSpace(fmt.Sprintln(got...))
}

// What the documentation of x/time/rate says holds for both limiters, or the table says why not. Sometimes
// has no counterpart, see test/docs/sync.md.
func TestRateDocumentation(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for _, s := range rateStatements {
			theirs, ours := rate.NewLimiter(s.rate, s.burst), c.Limiter(s.says, s.rate, s.burst)
			if s.zero {
				theirs, ours = new(rate.Limiter), new(client.Limiter)
			}
			want := s.want
			if got := s.observe(theirLimiter{theirs}); got != want {
				t.Errorf("%s: x/time/rate gives %q, want %q", s.says, got, want)
			}
			if s.because != "" {
				want = s.ours
				t.Logf("%s. Ours differs: %s.", s.says, s.because)
			}
			if got := s.observe(ourLimiter{ours}); got != want {
				t.Errorf("%s: ours gives %q, want %q", s.says, got, want)
			}
		}
	})
}

// The table notices if x/time/rate gains a method.
func TestRateStatementsCoverAllMethods(t *testing.T) {
	var covered []string
	for _, s := range rateStatements {
		names, _, _ := strings.Cut(s.says, ":")
		covered = append(covered, strings.Split(names, ", ")...)
	}
	for _, typ := range []reflect.Type{reflect.TypeFor[*rate.Limiter](), reflect.TypeFor[*rate.Reservation]()} {
		for m := range typ.Methods() {
			if !slices.Contains(covered, m.Name) {
				t.Errorf("no statement is about %s of %v", m.Name, typ)
			}
		}
	}
}
