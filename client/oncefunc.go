package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
)

// OnceFunc returns a function that calls f until it has succeeded once across all processes that use
// the same name. If f panics, the returned function panics with the same value on every call, as with
// [sync.OnceFunc]. The cluster stores only success, so other processes still run their own function. A
// loss while f is running ends the process, as with [Once.Do]; to handle it instead, use
// [OnceValueContext].
//
// OnceFunc, [OnceValue] and [OnceValues] guarantee the same result on every call, so the result must
// never expire. If the name refers to a [Once] with an expiry time ([WithKeep]), they panic with
// [ErrMismatch].
func OnceFunc(c *Client, name string, f func()) func() {
	call := syncStyleOnce(c, name, func() (struct{}, bool) { f(); return struct{}{}, true },
		func(struct{}) ([]byte, error) { return nil, nil },
		func(string, []byte) (struct{}, error) { return struct{}{}, nil }, true, nil)
	return func() { call() }
}

// OnceValue is like [OnceFunc] for a function that returns a value. The cluster stores the value as
// [JSON], which must not exceed 64 KiB. Each process caches the value after its first call. Callers
// receive their own copies of pointers, slices and maps.
//
// A non-nil error is a failure, so it is not stored. The returned function keeps returning that error,
// while other processes run their own function.
//
// If [JSON] refuses the type T, the call panics instead of running f. If only f's value is refused, the
// Once is done without a value. Then f never runs again, and every call panics.
func OnceValue[T any](c *Client, name string, f func() T) func() T {
	return syncStyleOnce(c, name, func() (T, bool) { v := f(); return v, !isFailure(v) },
		encodeResult, decodeResult[T], isShareable[T](), checkResultType[T]())
}

// OnceValues is like [OnceValue] for a function that returns two values.
func OnceValues[T1, T2 any](c *Client, name string, f func() (T1, T2)) func() (T1, T2) {
	call := syncStyleOnce(c, name, func() (p resultPair[T1, T2], ok bool) {
		p.first, p.second = f()
		return p, !isFailure(p.first) && !isFailure(p.second)
	}, resultPair[T1, T2].encode, decodePair[T1, T2], isShareable[T1]() && isShareable[T2](), cmp.Or(checkResultType[T1](), checkResultType[T2]()))
	return func() (T1, T2) {
		p := call()
		return p.first, p.second
	}
}

// syncStyleOnce implements OnceFunc, OnceValue and OnceValues. The function f reports whether it has
// succeeded. If shareable is set, the result is decoded only once, so that later calls do not allocate.
// If badType is not nil, it is reported instead of running f.
func syncStyleOnce[R any](c *Client, name string, f func() (R, bool),
	encode func(R) ([]byte, error), decode func(op string, data []byte) (R, error), shareable bool, badType error,
) func() R {
	o := c.Once(name)
	o.lasting = true
	var cached atomic.Pointer[R]
	var panicked any // published by o.failure
	run := func(context.Context, Token) (r onceResult, _ error) {
		if badType != nil {
			return r, opError(o.ref, badType)
		}
		defer func() {
			if panicked = recover(); panicked != nil {
				panic(panicked)
			}
		}()
		v, ok := f()
		if !ok {
			cached.Store(&v)
			return r, errFailedResult
		}
		r.data, r.refused = encode(v)
		return r, nil
	}
	drop := sync.OnceFunc(func() { f = nil }) // lets f be garbage collected, as package sync does
	return func() R {
		if v := cached.Load(); v != nil {
			return *v
		}
		r := o.mustRun(run)
		drop() // o now has a result or a failure, so it never calls run again
		if v := cached.Load(); v != nil {
			return *v
		}
		if o.failure.Load() != nil {
			panic(cmp.Or[any](panicked, errGoexit))
		}
		v, err := valueOf(o.ref, r, decode)
		if err != nil {
			panic(fmt.Errorf("client: %w", err))
		}
		if shareable {
			cached.Store(new(v))
		}
		return v
	}
}

// OnceValueContext is like [OnceValue], but takes a context and returns errors instead of panicking. If f
// fails, its caller receives the error and the next call runs f again. Use [OnceValueOf] for values that expire,
// or a [Flight] to share errors among concurrent callers.
func OnceValueContext[T any](c *Client, name string, f func(ctx context.Context, t Token) (T, error)) func(ctx context.Context) (T, error) {
	return OnceValueOf(c.Once(name), f)
}

// OnceValueOf is like [OnceValueContext], but takes a [Once] so that you can set options. With
// [WithKeep], each process caches the value until shortly before it expires in the cluster. Once the
// value has expired, the next call runs f again.
func OnceValueOf[T any](o *Once, f func(ctx context.Context, t Token) (T, error)) func(ctx context.Context) (T, error) {
	return func(ctx context.Context) (v T, err error) {
		r, err := o.run(ctx, func(ctx context.Context, t Token) (r onceResult, _ error) {
			if err := checkResultType[T](); err != nil {
				return r, opError(o.ref, err)
			}
			v, err := f(ctx, t)
			if err == nil {
				r.data, r.refused = encodeResult(v)
			}
			return r, err
		}, onceOptions{})
		if err != nil {
			return v, err
		}
		return valueOf(o.ref, r, decodeResult[T])
	}
}

// valueOf decodes the result of a Once that is done.
func valueOf[R any](ref Ref, r *onceResult, decode func(op string, data []byte) (R, error)) (v R, err error) {
	if r.refused != nil {
		return v, opError(ref, fmt.Errorf("the function succeeded and the Once is done, but without a value: %w", r.refused))
	}
	if v, err = decode(ref.String(), r.data); err != nil && len(r.data) == 0 {
		err = opError(ref, fmt.Errorf("%w: the Once is done without a value, because its function returned none or one that was refused; "+
			"use a new name or delete the Once to run it again", ErrMismatch))
	}
	return v, err
}

// isFailure reports whether v is a non-nil error.
func isFailure[T any](v T) bool {
	_, isError := any(v).(error)
	kind := reflect.TypeFor[T]().Kind()
	return isError && (kind == reflect.Interface || kind == reflect.Pointer && !reflect.ValueOf(v).IsNil())
}

// isShareable reports whether all callers may receive the same decoded T.
func isShareable[T any]() bool {
	return reflect.TypeFor[T]() == reflect.TypeFor[error]() || immutable(reflect.TypeFor[T]())
}

// immutable reports whether copies of a value of type t share no mutable memory.
func immutable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface, reflect.Chan, reflect.Func, reflect.UnsafePointer:
		return false
	case reflect.Array:
		return immutable(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if !immutable(f.Type) {
				return false
			}
		}
	default: // a number, a string or a bool
	}
	return true
}

// checkResultType returns an error if JSON refuses the type T. Call it before running a Once's function, because a
// refusal after the function has succeeded leaves the Once done without a value.
func checkResultType[T any]() error {
	if err := (jsonPlace{t: reflect.TypeFor[*T]()}).verdict().err; err != nil {
		return fmt.Errorf("%w: encode as json: %w", ErrInvalid, err)
	}
	return nil
}

// encodeResult encodes the value of a Once or a Flight.
func encodeResult[T any](v T) (data []byte, err error) {
	defer func() {
		if err != nil {
			data, err = nil, fmt.Errorf("%w: encode as json: %w", ErrInvalid, err)
		}
	}()
	defer recoverMarshaler(&err) // the function has succeeded, so this must not look like its own panic
	return JSON().Marshal(&v)
}

// decodeResult is the inverse of encodeResult. It also reads an error that is stored as text.
func decodeResult[T any](op string, data []byte) (v T, err error) {
	var text *string
	if stored, ok := any(&v).(*error); !ok {
		v, err = decode[T](JSON(), data)
	} else if text, err = decode[*string](JSON(), data); text != nil {
		*stored = errors.New(*text)
	}
	if err != nil {
		err = opError(op, fmt.Errorf("%w: %w", ErrMismatch, err))
	}
	return v, err
}

// A resultPair is the result of OnceValues, which is stored as a JSON array.
type resultPair[T1, T2 any] struct {
	first  T1
	second T2
}

func (p resultPair[T1, T2]) encode() ([]byte, error) {
	first, err1 := encodeResult(p.first)
	second, err2 := encodeResult(p.second)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, "[%s,%s]", first, second), nil
}

func decodePair[T1, T2 any](op string, data []byte) (p resultPair[T1, T2], err error) {
	var parts []json.RawMessage
	if json.Unmarshal(data, &parts) != nil || len(parts) != 2 {
		return p, opError(op, fmt.Errorf("%w: the stored result does not have two values; use a new name when the function's results change", ErrMismatch))
	}
	if p.first, err = decodeResult[T1](op, parts[0]); err == nil {
		p.second, err = decodeResult[T2](op, parts[1])
	}
	return p, err
}
