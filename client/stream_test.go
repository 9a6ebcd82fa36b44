package client_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// If a context ends a call during an outage, the error says so. If another process holds the lock,
// the error names that process instead.
func TestContextEndsInAnOutage(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(client.WithTTL(time.Hour))
		calls := map[string]func(context.Context) error{
			"lock": func(ctx context.Context) error {
				_, err := c.Mutex("m").LockContext(ctx)
				return err
			},
			"describe": func(ctx context.Context) error {
				_, err := c.Describe(ctx, client.KindLock, "m")
				return err
			},
			"resize": func(ctx context.Context) error { return c.Semaphore("s", 1).Resize(ctx, 2) },
		}
		cluster.Node(0).Kill()
		synctest.Wait() // all calls have been sent by now
		for name, call := range calls {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			err := call(ctx)
			cancel()
			wantErr(t, err, context.DeadlineExceeded, client.ErrUnavailable)
			if err == nil || !strings.Contains(err.Error(), ": context deadline exceeded: no coordd at ") {
				t.Errorf("%s: %v", name, err)
			}
			if errors.Is(err, client.ErrUnknown) {
				t.Errorf("%s was never sent, but returned %v", name, err)
			}
		}
		cluster.Node(0).Restart()
		must(c.Mutex("m").LockContext(t.Context()))(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		err := calls["lock"](ctx)
		wantErr(t, err, context.DeadlineExceeded)
		if errors.Is(err, client.ErrUnavailable) {
			t.Errorf("another process holds the lock, but the error is %v", err)
		}
	})
}

// tooMuch is the error of an overloaded node, which names the time to wait.
func tooMuch(t *testing.T, reason string, retry time.Duration) error {
	t.Helper()
	st, err := status.New(codes.ResourceExhausted, "stream: busy").WithDetails(
		&errdetails.ErrorInfo{Domain: "coordd.dev", Reason: reason},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(retry)})
	if err != nil {
		t.Fatal(err)
	}
	return st.Err()
}

// A cluster refuses a client that opens sessions too fast, or that has too many. The client tries
// again by itself, but not before the time that the error names.
func TestRefusedSessionIsOpenedLater(t *testing.T) {
	for _, reason := range []string{"OVERLOADED", "LIMIT"} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const retry, refusals = 500 * time.Millisecond, 3
				busy, began := tooMuch(t, reason, retry), time.Now()
				var tries atomic.Int64
				n := &scripted{
					attach: func() error {
						if tries.Add(1) <= refusals {
							return busy
						}
						return nil
					},
					stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
						<-s.Context().Done()
						return nil
					},
				}
				n.dial(t)
				if took := time.Since(began); tries.Load() != refusals+1 || took < refusals*retry {
					t.Errorf("the client tried %d times in %v", tries.Load(), took)
				}
			})
		})
	}
}

// An overloaded node accepts the Attach of a session and refuses the frame after it. The client
// waits for the time that the error names, and longer after each refusal.
func TestOverloadIsNotAddedTo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const retry = 200 * time.Millisecond
		busy := tooMuch(t, "OVERLOADED", retry)
		var attached atomic.Int64
		n := &scripted{stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
			attached.Add(1)
			if _, err := s.Recv(); err != nil {
				return err
			}
			return busy
		}}
		c := n.dial(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := c.Mutex("m").LockContext(ctx)
		wantErr(t, err, context.DeadlineExceeded)
		// Each pause has 200 ms from the error, and a random back-off that grows up to 1.5 s.
		if n := attached.Load(); n < 5 || n > 25 {
			t.Errorf("the session attached %d times in 10 s", n)
		}
	})
}

// A drip is a connection that delivers 16 bytes every 2 ms. While muted is set it delivers nothing,
// not even the end of the connection.
type drip struct {
	net.Conn
	muted *atomic.Bool
	gone  chan struct{}
	close func()
}

func newDrip(conn net.Conn, muted *atomic.Bool) *drip {
	gone := make(chan struct{})
	return &drip{Conn: conn, muted: muted, gone: gone, close: sync.OnceFunc(func() { close(gone) })}
}

func (d *drip) Read(b []byte) (int, error) {
	time.Sleep(2 * time.Millisecond)
	n, err := d.Conn.Read(b[:min(16, len(b))])
	if d.muted.Load() {
		<-d.gone
		return 0, net.ErrClosed
	}
	return n, err
}

func (d *drip) Close() error {
	d.close()
	return d.Conn.Close()
}

// The answer to a call is lost with its connection. The cluster has not kept the result, and the
// client sends the call again without further events.
func TestAnswerLostWithItsConnection(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var muted atomic.Bool
		var mu sync.Mutex
		var conns []*drip
		c := cluster.Dial(client.WrapConns(func(conn net.Conn) net.Conn {
			d := newDrip(conn, &muted)
			mu.Lock()
			defer mu.Unlock()
			conns = append(conns, d)
			return d
		}))
		must(c.Mutex("m").LockContext(t.Context()))(t)
		muted.Store(true)
		time.AfterFunc(100*time.Millisecond, func() { // the cluster has answered by now
			muted.Store(false)
			mu.Lock()
			defer mu.Unlock()
			for _, d := range conns {
				_ = d.Close()
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		d := must(c.Describe(ctx, client.KindLock, "m"))(t)
		if len(d.Holders) != 1 {
			t.Errorf("%+v", d)
		}
	})
}

// Text that is not UTF-8 cannot be sent. The call returns an error, and other calls are not
// affected.
func TestTextIsUTF8(t *testing.T) {
	const bad = "caf\xe9"
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		before := c.Session().ID
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for what, f := range map[string]func() error{
			"note": func() error {
				_, err := c.Mutex("m", client.WithNote(bad)).LockContext(ctx)
				return err
			},
			"name of the session": func() error {
				_, err := c.NewSession(ctx, client.WithName(bad))
				return err
			},
			"key": func() error {
				_, err := c.NewSession(ctx, client.WithMetadata(bad, "v"))
				return err
			},
			"value": func() error {
				_, err := c.NewSession(ctx, client.WithMetadata("k", bad))
				return err
			},
			"name": func() error {
				_, err := c.Mutex(bad).LockContext(ctx)
				return err
			},
			"name to describe": func() error {
				_, err := c.Describe(ctx, client.KindLock, bad)
				return err
			},
		} {
			err := f()
			if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "UTF-8") {
				t.Errorf("%s: %v", what, err)
			}
		}
		must(c.Mutex("m").LockContext(ctx))(t)
		if c.Session().ID != before {
			t.Error("the client has opened another session")
		}
	})
}

// The results take several messages, and more become ready while the server sends them. No later call flushes the stream.
func TestConcurrentLargeResults(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		m := client.NewMap[string, string](cluster.Dial(), "m")
		m.Store("key", strings.Repeat("x", 60_000))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		errs := make([]error, 60)
		var loads sync.WaitGroup
		for i := range errs {
			loads.Go(func() { _, _, errs[i] = m.LoadContext(ctx, "key") })
		}
		loads.Wait()
		testenv.Must(t, errors.Join(errs...))
	})
}
