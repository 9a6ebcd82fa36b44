package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
)

type (
	privateJob struct{ path string }
	textJob    struct{ path string }
	pointerJob struct{ path string }
	numbered   struct{ ID int }
)

func (j textJob) MarshalText() ([]byte, error)     { return []byte(j.path), nil }
func (j *pointerJob) MarshalText() ([]byte, error) { return []byte(j.path), nil }

// checkValue passes v to everything that encodes values. Each must return an error with the text refusal, if there is one.
// Together they must log the text warning once, or nothing.
func checkValue[T any](t *testing.T, v T, refusal, warning string) {
	t.Run(fmt.Sprintf("%T", v), func(t *testing.T) {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			var log strings.Builder
			c := cluster.Dial(client.WithLogger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))))
			ctx, m := t.Context(), client.NewMap[int, T](c, "m")
			errs := []error{client.NewChan[T](c, "c", 1).SendContext(ctx, v), m.StoreContext(ctx, 1, v), errOf(m.CompareAndDeleteContext(ctx, 1, v))}
			if _, onlyEncodes := any(v).(textJob); !onlyEncodes {
				f := func(context.Context, client.Token) (T, error) { return v, nil }
				errs = append(errs, errOf(client.OnceValueContext(c, "o", f)(ctx)), errOf(client.NewFlight[T](c, "f").Do(ctx, "k", f)))
			}
			for i, err := range errs {
				if refusal == "" && err != nil || refusal != "" && (!errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), refusal)) {
					t.Errorf("call %d returned %v, want %q", i, err, refusal)
				}
			}
			if got := log.String(); strings.Count(got, "\n") != min(len(warning), 1) || !strings.Contains(got, warning) {
				t.Errorf("the log has %q, want %q", got, warning)
			}
		})
	})
}

func TestValuesThatWouldBeLostAreRefused(t *testing.T) {
	checkValue(t, privateJob{"a"}, "unexported field path of client_test.privateJob; export it", "")
	checkValue(t, []*privateJob{{"a"}}, "[]*client_test.privateJob would arrive empty", "")
	checkValue(t, struct{ Err error }{errors.New("a")}, "send an error as a string", "")
	checkValue(t, struct{ N big.Int }{}, "use a pointer to a type such as big.Int", "")
	checkValue(t, privateJob{"a"}, "both MarshalJSON with a value receiver and a matching UnmarshalJSON", "")
	checkValue(t, pointerJob{"a"}, "use a *client_test.pointerJob", "")
}

func TestPartialLossIsLoggedOnce(t *testing.T) {
	checkValue(t, struct{ ID, cache int }{0, 1}, "", "unexported field cache")
	checkValue(t, struct {
		numbered
		ID int
	}{numbered{1}, 2}, "", "fields named ID")
	checkValue(t, struct {
		time.Time
		Name string
	}{Name: "a"}, "", "omits the field Name")
	checkValue(t, struct {
		time.Time
		Tags map[string]int
	}{Tags: map[string]int{"a": 1}}, "", "omits the field Tags")
	checkValue(t, textJob{"a"}, "", "a matching UnmarshalJSON")
	checkValue(t, "\xff", "", "invalid UTF-8")
	checkValue(t, map[string]any{"id": int64(1<<53 + 1)}, "", "large integer")
}

func TestIntactValuesAreQuiet(t *testing.T) {
	locked := new(struct {
		mu sync.Mutex
		N  int
	})
	locked.mu.Lock()
	defer locked.mu.Unlock()
	message := &coordv1.Noop{}
	message.ProtoReflect() // fills an unexported field
	checkValue(t, locked, "", "")
	checkValue(t, message, "", "")
	checkValue(t, struct{}{}, "", "")
	checkValue(t, privateJob{}, "", "")
	checkValue(t, time.Now(), "", "")
	checkValue(t, &struct{ N big.Int }{*big.NewInt(7)}, "", "")
	checkValue(t, struct{ Err error }{}, "", "")
	checkValue(t, struct {
		cache int `json:"-"`
	}{1}, "", "")
}
