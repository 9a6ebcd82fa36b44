package client_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A onceForm is a call that runs work under the Once named "o/k".
type onceForm struct {
	hasContext, hasError bool
	detached             bool // the caller's context does not cancel the work
	call                 func(ctx context.Context, c *client.Client, work func(context.Context) error) error
}

func onceForms() map[string]onceForm {
	type workFunc = func(context.Context) error
	const name = "o/k"
	grace, background := client.WithGrace(time.Second), context.Background()
	fenced := func(work workFunc) func(context.Context, client.Token) error {
		return func(ctx context.Context, _ client.Token) error { return work(ctx) }
	}
	valued := func(work workFunc) func(context.Context, client.Token) (int, error) {
		return func(ctx context.Context, _ client.Token) (int, error) { return 1, work(ctx) }
	}
	return map[string]onceForm{
		"Do": {call: func(_ context.Context, c *client.Client, work workFunc) error {
			c.Once(name).Do(func() { _ = work(background) })
			return nil
		}},
		"OnceFunc": {call: func(_ context.Context, c *client.Client, work workFunc) error {
			client.OnceFunc(c, name, func() { _ = work(background) })()
			return nil
		}},
		"OnceValue": {hasError: true, call: func(_ context.Context, c *client.Client, work workFunc) error {
			return client.OnceValue(c, name, func() error { return work(background) })()
		}},
		"OnceValues": {hasError: true, call: func(_ context.Context, c *client.Client, work workFunc) error {
			return errOf(client.OnceValues(c, name, func() (int, error) { return 1, work(background) })())
		}},
		"DoContext": {hasContext: true, hasError: true, call: func(ctx context.Context, c *client.Client, work workFunc) error {
			return c.Once(name, grace).DoContext(ctx, fenced(work))
		}},
		"TryDoContext": {hasContext: true, hasError: true, call: func(ctx context.Context, c *client.Client, work workFunc) error {
			return c.Once(name, grace).TryDoContext(ctx, fenced(work))
		}},
		"OnceValueContext": {hasContext: true, hasError: true, call: func(ctx context.Context, c *client.Client, work workFunc) error {
			return errOf(client.OnceValueContext(c, name, valued(work))(ctx))
		}},
		"OnceValueOf": {hasContext: true, hasError: true, call: func(ctx context.Context, c *client.Client, work workFunc) error {
			return errOf(client.OnceValueOf(c.Once(name, grace), valued(work))(ctx))
		}},
		"Flight.Do": {hasContext: true, hasError: true, detached: true, call: func(ctx context.Context, c *client.Client, work workFunc) error {
			return errOf(client.NewFlight[int](c, "o", client.WithKeep(time.Hour)).Do(ctx, "k", valued(work)))
		}},
	}
}

// A onceScene is one run of a onceForm.
type onceScene struct {
	cluster *coordtest.Cluster
	c       *client.Client
	cancel  context.CancelFunc // of the caller
}

// A onceEnding is a way in which the first run of a function ends.
type onceEnding struct {
	work     func(ctx context.Context, s onceScene) error
	finishes func(onceForm) bool // whether the work finishes while it has the Once
}

var errOnceWork = errors.New("the database is down")

func onceEndings() map[string]onceEnding {
	always, never := func(onceForm) bool { return true }, func(onceForm) bool { return false }
	return map[string]onceEnding{
		"return": {func(context.Context, onceScene) error { return nil }, always},
		"error":  {func(context.Context, onceScene) error { return errOnceWork }, func(f onceForm) bool { return !f.hasError }},
		"panic":  {func(context.Context, onceScene) error { panic(errOnceWork) }, never},
		"Goexit": {func(context.Context, onceScene) error { runtime.Goexit(); return nil }, never},
		"return after a cancellation": {func(_ context.Context, s onceScene) error {
			s.cancel()
			return nil
		}, always},
		"cancellation and the end of its grace period": {func(ctx context.Context, s onceScene) error {
			s.cancel()
			return sleep(ctx, 3*time.Second)
		}, func(f onceForm) bool { return !f.hasContext || f.detached }},
		"end of a shutdown's grace period": {func(ctx context.Context, s onceScene) error {
			stop, cancel := context.WithTimeout(context.Background(), time.Second)
			time.AfterFunc(0, func() { defer cancel(); _ = s.c.Shutdown(stop) })
			return sleep(ctx, 1500*time.Millisecond)
		}, func(f onceForm) bool { return !f.hasContext }},
		"return after a loss": {func(_ context.Context, s onceScene) error {
			s.cluster.Expire(s.c)
			s.cluster.Resume(s.c)
			return nil
		}, never},
	}
}

// The cluster records success, and the caller reports it, only if the work has finished.
func TestOnceRecordsOnlyFinishedWork(t *testing.T) {
	for formName, form := range onceForms() {
		for endingName, ending := range onceEndings() {
			t.Run(formName+"/"+endingName, func(t *testing.T) {
				inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					s, runs, succeeded := onceScene{cluster, cluster.Dial(client.WithOnLost(func(*client.LostError) {})), cancel}, 0, false
					over := make(chan struct{})
					go func() {
						defer close(over)
						panicOf(func() {
							succeeded = nil == form.call(ctx, s.c, func(ctx context.Context) error {
								if runs++; runs > 1 {
									panic("the function runs again after a loss")
								}
								return ending.work(ctx, s)
							})
						})
					}()
					<-over
					time.Sleep(time.Minute)
					finished, ranAgain := ending.finishes(form), false
					testenv.Must(t, form.call(t.Context(), cluster.Dial(), func(context.Context) error { ranAgain = true; return nil }))
					wantEqual(t, "another process ran the function", ranAgain, !finished)
					if succeeded && !finished {
						t.Error("the call reported success")
					}
				})
			})
		}
	}
}

func TestOnceKeepsAFailureInItsHandle(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, runs := cluster.Dial(), 0
		failing := func() { runs++; panic(errOnceWork) }
		f := client.OnceFunc(c, "func", failing)
		values := client.OnceValues(c, "values", func() (*int, error) { runs++; return &runs, errOnceWork })
		typed := client.OnceValue(c, "typed", func() *client.FlightError { runs++; return &client.FlightError{} })
		for range 2 {
			wantEqual(t, "OnceFunc panics with the same value", panicOf(f) == errOnceWork, true) //nolint:errorlint // identity matters
			n, err := values()
			wantErr(t, err, errOnceWork)
			wantEqual(t, "OnceValues returns the same value", n == &runs, true)
			wantEqual(t, "OnceValue returns an error", typed() != nil, true)
		}
		wantEqual(t, "runs", runs, 3)
		wantEqual(t, "another handle's error", client.OnceValue(c, "typed", func() *client.FlightError { return nil })(), nil)

		once := c.Once("do", client.WithKeep(time.Minute))
		for range 2 { // the failure expires like a result
			wantEqual[any](t, "the panic of Do", panicOf(func() { once.Do(failing) }), errOnceWork)
			once.Do(func() { t.Error("Do ran another function on the same handle") })
			wantErr(t, once.DoContext(t.Context(), func(context.Context, client.Token) error { return errOnceWork }), errOnceWork)
			time.Sleep(time.Minute)
		}
	})
}

// An unencodable panics in its marshaler.
type unencodable struct{ uuid }

func (unencodable) MarshalJSON() ([]byte, error) { panic("not implemented") }
func (*unencodable) UnmarshalJSON([]byte) error  { return nil }

func TestOnceWithARefusedResultIsDone(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		for i, v := range []any{struct{ cents int }{1999}, strings.Repeat("x", 1<<16), unencodable{}} {
			for form, call := range map[string]func(c *client.Client, name string, f func() any) any{
				"OnceValue": func(c *client.Client, name string, f func() any) any {
					return panicOf(func() { client.OnceValue(c, name, f)() })
				},
				"OnceValues": func(c *client.Client, name string, f func() any) any {
					return panicOf(func() { _, _ = client.OnceValues(c, name, func() (any, error) { return f(), nil })() })
				},
				"OnceValueContext": func(c *client.Client, name string, f func() any) any {
					return errOf(client.OnceValueContext(c, name, func(context.Context, client.Token) (any, error) { return f(), nil })(t.Context()))
				},
			} {
				name, runs := fmt.Sprint(form, i), 0
				for _, want := range []error{client.ErrInvalid, client.ErrMismatch} {
					err, _ := call(cluster.Dial(), name, func() any { runs++; return v }).(error)
					if !errors.Is(err, want) || !strings.Contains(err.Error(), "the Once is done") {
						t.Errorf("%s: got %v, want %v for a Once that is done", name, err, want)
					}
				}
				wantEqual(t, name+": runs", runs, 1)
			}
		}
	})
}

func TestOnceRefusesATypeBeforeRunningItsFunction(t *testing.T) {
	type payment struct{ cents int }
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		f := func() payment { t.Error("the function ran"); return payment{1999} }
		withContext := func(context.Context, client.Token) (payment, error) { return f(), nil }
		for name, got := range map[string]any{
			"value":   panicOf(func() { client.OnceValue(c, "value", f)() }),
			"first":   panicOf(func() { _, _ = client.OnceValues(c, "first", func() (payment, error) { return f(), nil })() }),
			"second":  panicOf(func() { client.OnceValues(c, "second", func() (int, payment) { return 1, f() })() }),
			"cleanup": panicOf(func() { client.OnceValues(c, "cleanup", func() (int, func()) { f(); return 1, nil })() }),
			"context": errOf(client.OnceValueContext(c, "context", withContext)(t.Context())),
		} {
			if err, _ := got.(error); !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "if it may be lost") {
				t.Errorf("%s: got %v, want ErrInvalid with advice", name, got)
			}
			wantEqual(t, name+": the fixed program's value", client.OnceValue(c, name, func() int { return 1999 })(), 1999)
		}
	})
}

// onceNode answers the waits and completions of a client with the given functions.
func onceNode(answer func(op *coordv1.Op, out *coordv1.Outcome)) *scripted {
	return &scripted{stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
		for {
			request, err := s.Recv()
			if err != nil {
				return err
			}
			outcomes := new(coordv1.Outcomes)
			for _, op := range request.GetOps().GetOps() {
				out := &coordv1.Outcome{Seq: op.GetSeq(), Code: coordv1.Code_CODE_DONE}
				answer(op, out)
				outcomes.Outcomes = append(outcomes.Outcomes, out)
			}
			if err := s.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: outcomes}}); err != nil {
				return err
			}
		}
	}}
}

func TestOnceWhoseResultExceedsAQuotaIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := onceNode(func(op *coordv1.Op, out *coordv1.Outcome) {
			if op.GetWait() != nil {
				out.Code, out.Token = coordv1.Code_CODE_GRANTED, 1
			} else if len(op.GetComplete().GetResult()) > 0 {
				out.Code = coordv1.Code_CODE_LIMIT
			}
		}).dial(t)
		runs := 0
		_, err := client.OnceValueContext(c, "o", func(context.Context, client.Token) (int, error) { runs++; return 1, nil })(within(t, 3*time.Second))
		wantErr(t, err, client.ErrLimit)
		wantEqual(t, "runs", runs, 1)
	})
}

// Release 0.5.0 stored panics and errors.
func TestOnceWithAStoredFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := onceNode(func(op *coordv1.Op, out *coordv1.Outcome) {
			for _, arm := range op.GetWait().GetArms() {
				out.Value, out.Data = int64(coordv1.OnceEnd_ONCE_END_RETURNED), []byte(`[7,"broken"]`)
				if arm.GetName() == "panicked" {
					out.Value, out.Data = int64(coordv1.OnceEnd_ONCE_END_PANICKED), []byte("boom")
				}
			}
		}).dial(t)
		mustPanic(t, client.ErrMismatch, func() { c.Once("panicked").Do(nil) })
		wantErr(t, c.Once("panicked").DoContext(t.Context(), nil), client.ErrMismatch)
		wantErr(t, errOf(client.Select(t.Context(), c.Once("panicked").OnDone())), client.ErrMismatch)
		wantEqual(t, "a stored error", fmt.Sprint(client.OnceValues[int, error](c, "failed", nil)()), "7 broken")
	})
}
