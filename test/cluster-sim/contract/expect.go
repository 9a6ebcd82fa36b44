package contract

import (
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"time"
)

// The functions in this file end a scenario by panicking with an error, just as the client's sync-style methods do.
// They must be called on the scenario's goroutine.

var errInconclusive = errors.New("inconclusive")

// catch calls f and returns its panic, if any. A runtime error is always a bug, so it crashes the run.
func catch(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case runtime.Error:
			panic(p)
		case error:
			err = p
		default:
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	f()
	return nil
}

// fail reports err at the line that called fail's caller.
func fail(err error) {
	_, file, line, _ := runtime.Caller(2)
	panic(fmt.Errorf("%s:%d: %w", path.Base(file), line, err))
}

func check(err error) {
	if err != nil {
		fail(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		fail(err)
	}
	return v
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		fail(fmt.Errorf("got %+v, want %+v", got, want))
	}
}

// failsWith checks that each of errs matches want.
func failsWith(want error, errs ...error) {
	for i, err := range errs {
		if !errors.Is(err, want) {
			fail(errors.Join(fmt.Errorf("call %d did not fail with %q", i+1, want.Error()), err))
		}
	}
}

// errorAs checks that err has the type E and a message, and returns it.
func errorAs[E error](err error) E {
	e, ok := errors.AsType[E](err)
	if !ok || err.Error() == "" {
		fail(errors.Join(fmt.Errorf("the call did not fail with a %T", e), err))
	}
	return e
}

// panics checks that each function panics. A panic that a disturbance has caused does not count.
func panics(functions ...func()) {
	for i, f := range functions {
		if err := catch(f); err == nil || isDisturbance(err) {
			fail(errors.Join(fmt.Errorf("function %d did not panic as expected", i+1), err))
		}
	}
}

// assume ends the scenario as inconclusive if a condition that faults can break is false.
func assume(condition bool) {
	if !condition {
		fail(errInconclusive)
	}
}

// eventually polls, with backoff, until the condition is true.
func eventually(ctx context.Context, condition func() bool) {
	for d := 10 * time.Millisecond; sleep(ctx, d); d = min(2*d, time.Second) {
		if condition() {
			return
		}
	}
	fail(errInconclusive)
}

// errOf returns the error of a call with two results.
func errOf[T any](_ T, err error) error { return err }

// pair combines two results, so that equal can compare them.
func pair(a, b any) [2]any { return [2]any{a, b} }
