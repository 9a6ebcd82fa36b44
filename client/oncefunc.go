package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
)

// OnceFunc returns a function that calls f only once across all processes that use the same name. As
// with [sync.OnceFunc], if f panics, every call panics. [OnceValue] and [OnceValues] also return f's
// results. A loss while f is running ends the process, as with [Once.Do]; to handle it instead, use
// [OnceValueContext].
//
// The cluster stores the results as JSON, which must not exceed 64 KiB. Results of type error and
// panic values are stored as text, so they lose their type and identity. Each process caches the
// results after its first call. Callers receive their own copies of pointers, slices and maps.
//
// OnceFunc, OnceValue and OnceValues guarantee the same result on every call, so the result must never
// expire. If the name refers to a [Once] with an expiry time ([WithKeep]), they panic with
// [ErrMismatch].
func OnceFunc(c *Client, name string, f func()) func() {
	o := c.lastingOnce(name)
	var dropped sync.Once
	return func() {
		defer o.dropWhenDone(&dropped, func() { f = nil })
		r := o.mustRun(func(context.Context, Token) ([]byte, error) {
			f()
			return nil, nil
		})
		r.repanic()
	}
}

// OnceValue is like [OnceFunc] for a function that returns a value.
func OnceValue[T any](c *Client, name string, f func() T) func() T {
	o := c.lastingOnce(name)
	var cache resultCache[T]
	var dropped sync.Once
	return func() T {
		if v := cache.Load(); v != nil {
			return *v
		}
		defer o.dropWhenDone(&dropped, func() { f = nil })
		r := o.mustRun(func(context.Context, Token) ([]byte, error) { return marshal(o.session, f()) })
		r.repanic()
		var v T
		panicOnError(o.ref, unmarshal(r.data, &v))
		cache.store(v)
		return v
	}
}

// OnceValues is like [OnceFunc] for a function that returns two values. A returned error is stored
// like any other value, so f is not retried.
func OnceValues[T1, T2 any](c *Client, name string, f func() (T1, T2)) func() (T1, T2) {
	o := c.lastingOnce(name)
	var cache1 resultCache[T1]
	var cache2 resultCache[T2]
	var dropped sync.Once
	return func() (T1, T2) {
		if v1, v2 := cache1.Load(), cache2.Load(); v1 != nil && v2 != nil {
			return *v1, *v2
		}
		defer o.dropWhenDone(&dropped, func() { f = nil })
		r := o.mustRun(func(context.Context, Token) ([]byte, error) {
			v1, v2 := f()
			b1, err1 := marshal(o.session, v1)
			b2, err2 := marshal(o.session, v2)
			if err := errors.Join(err1, err2); err != nil {
				return nil, err
			}
			return json.Marshal([]json.RawMessage{b1, b2})
		})
		r.repanic()
		var pair []json.RawMessage
		var v1 T1
		var v2 T2
		if err := json.Unmarshal(r.data, &pair); err != nil || len(pair) != 2 {
			panicOnError(o.ref, fmt.Errorf("%w: the stored result does not have two values; "+
				"use a new name when the function's results change", ErrMismatch))
		}
		panicOnError(o.ref, errors.Join(unmarshal(pair[0], &v1), unmarshal(pair[1], &v2)))
		cache1.store(v1)
		cache2.store(v2)
		return v1, v2
	}
}

// OnceValueContext is like [OnceValue], but stores the result only if f succeeds. If f fails, its
// caller receives the error and the next call runs f again. Use [OnceValueOf] for values that expire,
// or a [Flight] to share errors among concurrent callers.
func OnceValueContext[T any](c *Client, name string, f func(ctx context.Context, t Token) (T, error)) func(ctx context.Context) (T, error) {
	return OnceValueOf(c.Once(name), f)
}

// OnceValueOf is like [OnceValueContext], but takes a [Once] so that you can set options. With
// [WithKeep], each process caches the value until shortly before it expires in the cluster. Once the
// value has expired, the next call runs f again.
func OnceValueOf[T any](o *Once, f func(ctx context.Context, t Token) (T, error)) func(ctx context.Context) (T, error) {
	return func(ctx context.Context) (v T, err error) {
		r, err := o.run(ctx, func(ctx context.Context, t Token) ([]byte, error) {
			v, err := f(ctx, t)
			if err != nil {
				return nil, err
			}
			return marshal(o.session, v)
		}, onceOptions{})
		switch {
		case err != nil:
			return v, err
		case r.panicked:
			return v, opError(o.ref, fmt.Errorf("its function panicked: %s", r.data))
		}
		if err := unmarshal(r.data, &v); err != nil {
			return v, opError(o.ref, err)
		}
		return v, nil
	}
}

// lastingOnce returns a Once that fails if the stored result has an expiry time.
func (c *Client) lastingOnce(name string) *Once {
	o := c.Once(name)
	o.lasting = true
	return o
}

// dropWhenDone lets the user's function be garbage collected, as package sync does. If the Once is
// done, dropWhenDone calls drop to clear the reference to the function. This cannot race with
// Once.run: after a result has been stored, run never calls the function.
func (o *Once) dropWhenDone(dropped *sync.Once, drop func()) {
	if o.result.Load() != nil {
		dropped.Do(drop)
	}
}

// repanic panics if the Once's function panicked, whether in this process or another.
func (r *onceResult) repanic() {
	if r.panicked {
		panic(string(r.data))
	}
}

// A resultCache keeps a decoded result, so that further calls do not allocate. It stays empty for
// types with pointers, slices or maps, which callers must not share.
type resultCache[T any] struct{ atomic.Pointer[T] }

func (c *resultCache[T]) store(v T) {
	if isError[T]() || immutable(reflect.TypeFor[T]()) {
		c.Store(&v)
	}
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

// marshal encodes a result as JSON, and an error as its text.
func marshal[T any](s *session, v T) ([]byte, error) {
	var b []byte
	var err error
	if isError[T]() {
		var text *string
		if e, ok := any(v).(error); ok && e != nil {
			text = new(e.Error())
		}
		b, err = json.Marshal(text)
	} else if b, err = json.Marshal(v); err == nil {
		return b, checkJSON(s, v, b)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return b, nil
}

// unmarshal is the inverse of marshal.
func unmarshal[T any](data []byte, v *T) error {
	if !isError[T]() {
		if err := json.Unmarshal(data, v); err != nil {
			return fmt.Errorf("%w: %w", ErrMismatch, err)
		}
		return nil
	}
	var text *string
	if err := json.Unmarshal(data, &text); err != nil {
		return fmt.Errorf("%w: %w", ErrMismatch, err)
	}
	if text != nil {
		*v, _ = any(errors.New(*text)).(T)
	}
	return nil
}

func isError[T any]() bool { return reflect.TypeFor[T]() == reflect.TypeFor[error]() }
