package client_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

func TestOnce(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var ran atomic.Int32
		var wg sync.WaitGroup
		for range 3 {
			o := cluster.Dial().Once("o")
			for range 3 {
				wg.Go(func() {
					o.Do(func() {
						time.Sleep(time.Second)
						ran.Add(1)
					})
					if ran.Load() != 1 {
						t.Errorf("Do returned when the function had run %d times, want 1", ran.Load())
					}
				})
			}
		}
		wg.Wait()
	})
}

// If the process that runs the function dies, another caller runs its own, and the late result of
// the first one is ignored.
func TestOnceRunnerDies(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		dead, alive := cluster.Dial(), cluster.Dial()
		begun, tokens := 0, []client.Token{}
		f := func(c *client.Client) func(ctx context.Context, tok client.Token) (string, error) {
			return func(ctx context.Context, tok client.Token) (string, error) {
				begun++
				tokens = append(tokens, tok)
				if c == dead && begun == 1 {
					<-ctx.Done() // its session has ended
					return "late", nil
				}
				return "right", nil
			}
		}
		late := make(chan string, 1)
		go func() { late <- must(client.OnceValueContext(dead, "o", f(dead))(t.Context()))(t) }()
		synctest.Wait()
		got := make(chan string, 1)
		go func() { got <- must(client.OnceValueContext(alive, "o", f(alive))(t.Context()))(t) }()
		cluster.AwaitWaiters(client.KindOnce, "o", 1)
		cluster.Expire(dead)
		if v := <-got; v != "right" {
			t.Errorf("the second caller got %q", v)
		}
		cluster.Resume(dead)
		if v := <-late; v != "right" {
			t.Errorf("the first caller got %q, want the result of the second", v)
		}
		if begun != 2 || tokens[1] <= tokens[0] {
			t.Errorf("the function began %d times, with tokens %v; want 2 rising tokens", begun, tokens)
		}
	})
}

// If ctx ends while the result is being stored, the caller cannot know whether it was. ErrUnknown
// says so.
func TestOnceContextEndsWhileStoring(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := c.Once("o").DoContext(ctx, func(context.Context, client.Token) error {
			cluster.Pause(c)
			return nil
		})
		wantErr(t, err, context.DeadlineExceeded, client.ErrUnknown)
		cluster.Resume(c)
		err = c.Once("o").DoContext(ctx, func(context.Context, client.Token) error { return nil })
		if wantErr(t, err, context.DeadlineExceeded); errors.Is(err, client.ErrUnknown) {
			t.Errorf("the function has not begun, but the error is %v", err)
		}
	})
}

// After the first call, the result is known to the process and needs no network.
func TestKnownOnceNeedsNoNetwork(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		value := client.OnceValue(c, "o", func() int { return 1 })
		value()
		cluster.Pause(c)
		if value() != 1 {
			t.Error("the second call returned another value")
		}
	})
}

// As in sync, a call that returns a known result does not allocate. A slice is copied for each
// caller.
func TestKnownOnceDoesNotAllocate(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		type point struct {
			X, Y int
			Name string
		}
		value := client.OnceValue(c, "value", func() point { return point{1, 2, "p"} })
		values := client.OnceValues(c, "values", func() (int, error) { return 7, errors.New("late") })
		for name, f := range map[string]func(){
			"OnceFunc":   client.OnceFunc(c, "func", func() {}),
			"OnceValue":  func() { _ = value() },
			"OnceValues": func() { _, _ = values() },
		} {
			f()
			if n := testing.AllocsPerRun(100, f); n != 0 {
				t.Errorf("%s with a known result allocates %v times", name, n)
			}
		}
		if p := value(); p != (point{1, 2, "p"}) {
			t.Error(p)
		}
		if n, err := values(); n != 7 || err == nil || err.Error() != "late" {
			t.Error(n, err)
		}
		list := client.OnceValue(c, "list", func() []int { return []int{1} })
		list()[0] = 2
		if list()[0] != 1 {
			t.Error("two callers share a slice")
		}
	})
}

// toucher returns a function that refers to a buffer, and a weak pointer to that buffer.
func toucher() (touch func(), kept weak.Pointer[byte]) {
	buffer := make([]byte, 1024)
	return func() { buffer[0]++ }, weak.Make(&buffer[0])
}

// As in sync, the memory that a function refers to can be freed once the function will not run
// again.
func TestDoneOnceDropsItsFunction(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for name, wrap := range map[string]func(touch func()) func(){
			"OnceFunc": func(touch func()) func() { return client.OnceFunc(c, "func", touch) },
			"OnceValue": func(touch func()) func() {
				f := client.OnceValue(c, "value", func() int { touch(); return 1 })
				return func() { f() }
			},
			"OnceValues": func(touch func()) func() {
				f := client.OnceValues(c, "values", func() (int, int) { touch(); return 1, 2 })
				return func() { _, _ = f() }
			},
		} {
			touch, kept := toucher()
			f := wrap(touch)
			f()
			runtime.GC()
			if kept.Value() != nil {
				t.Errorf("%s still refers to its function", name)
			}
			f()
		}
	})
}

// After a panic or runtime.Goexit, the callers of the same handle run nothing, and a waiter elsewhere takes over.
func TestOnceAfterPanic(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		for name, end := range map[string]func(){"panic": func() { panic("x") }, "Goexit": runtime.Goexit} {
			a, b := cluster.Dial().Once(name), cluster.Dial().Once(name)
			running, goOn := make(chan struct{}), make(chan struct{})
			var over sync.WaitGroup
			again := func() { t.Errorf("after %s another function ran", name) }
			over.Go(func() {
				defer func() {
					if p := recover(); (p != nil) != (name == "panic") {
						t.Errorf("%s: panicked with %v", name, p)
					}
				}()
				a.Do(func() {
					close(running)
					<-goOn
					end()
				})
			})
			<-running
			over.Go(func() { a.Do(again) })
			tookOver := false
			over.Go(func() { b.Do(func() { tookOver = true }) })
			cluster.AwaitWaiters(client.KindOnce, name, 1)
			close(goOn)
			over.Wait()
			wantEqual(t, name+": the waiter ran its function", tookOver, true)
			a.Do(again)
			cluster.Dial().Once(name).Do(again)
		}
	})
}

// OnceFunc, OnceValue and OnceValues run the function once, however many processes and goroutines
// call them, and each call returns the same result.
func TestOnceFunctions(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		clients := []*client.Client{cluster.Dial(), cluster.Dial(), cluster.Dial()}
		for name, make := range map[string]func(c *client.Client, calls *atomic.Int32) func() any{
			"func": func(c *client.Client, calls *atomic.Int32) func() any {
				f := client.OnceFunc(c, "func", func() { calls.Add(1) })
				return func() any { f(); return "" }
			},
			"value": func(c *client.Client, calls *atomic.Int32) func() any {
				f := client.OnceValue(c, "value", func() int32 { return calls.Add(1) })
				return func() any { return f() }
			},
			"values": func(c *client.Client, calls *atomic.Int32) func() any {
				f := client.OnceValues(c, "values", func() (int32, string) { return calls.Add(1), "v" })
				return func() any { n, s := f(); return fmt.Sprint(n, s) }
			},
		} {
			var calls atomic.Int32
			var guard sync.Mutex
			results := map[string]int{}
			var over sync.WaitGroup
			for _, c := range clients {
				f := make(c, &calls)
				for range 3 {
					over.Go(func() {
						for range 2 {
							r := fmt.Sprint(f())
							guard.Lock()
							results[r]++
							guard.Unlock()
						}
					})
				}
			}
			over.Wait()
			want := map[string]string{"func": "", "values": "1v"}
			w, ok := want[name]
			if !ok {
				w = "1"
			}
			if calls.Load() != 1 || len(results) != 1 || results[w] != 18 {
				t.Errorf("%s: the function ran %d times, and the callers got %v", name, calls.Load(), results)
			}
		}
	})
}
