package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"coordd.dev/client"
)

// A userConfig says how a process uses locks: its goroutines lock and unlock them again and again. Each
// lock has a session of its own.
type userConfig struct {
	target     string
	locks      int
	goroutines int // for each lock
	delegation bool
	section    time.Duration // how long the critical section keeps a processor busy
	pause      time.Duration // after each Unlock
	ttl        time.Duration
	counters   string // file with a sharedCounter for each lock, which the processes share; may be ""
}

const (
	userCommand  = "use"
	requestCount = "count"
	requestStop  = "stop"

	// A goroutine uses LockContext, which shows a token, at its firstToken-th pass, and again after each
	// tokenInterval.
	firstToken, tokenInterval = 20, 200
)

// A userStatus is what the process responds to a request. It writes the first one when each goroutine has
// had its lock.
type userStatus struct {
	Passes int64 `json:"passes"`
	Tokens int64 `json:"tokens"` // passes that have shown a token
	Broken int64 `json:"broken"` // tokens that did not rise
}

func (u userConfig) args() []string {
	return []string{
		userCommand, "-target", u.target, "-locks", fmt.Sprint(u.locks), "-goroutines", fmt.Sprint(u.goroutines),
		"-delegation=" + fmt.Sprint(u.delegation), "-section", u.section.String(), "-pause", u.pause.String(),
		"-ttl", u.ttl.String(), "-counters", u.counters,
	}
}

// startUser starts a process and waits until each of its goroutines has had its lock.
func startUser(u userConfig) (*child, error) {
	c, err := startChild(u.args()...)
	if err != nil {
		return nil, err
	}
	if err := c.read(new(userStatus)); err != nil {
		c.kill()
		return nil, err
	}
	return c, nil
}

// A sharedCounter is in memory that several processes share. Only the lock protects it.
type sharedCounter struct {
	n     atomic.Int64 // incremented by Load and Store
	token atomic.Uint64
}

const sharedCounterBytes = int(unsafe.Sizeof(sharedCounter{}))

// mapCounters maps the file, which must be large enough. With "", it returns counters of this process.
func mapCounters(file string, n int) ([]sharedCounter, error) {
	if file == "" {
		return make([]sharedCounter, n), nil
	}
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("map counters: %w", err)
	}
	defer f.Close()
	b, err := syscall.Mmap(int(f.Fd()), 0, n*sharedCounterBytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map counters: %w", err)
	}
	return unsafe.Slice((*sharedCounter)(unsafe.Pointer(unsafe.SliceData(b))), n), nil // the memory has this size and is never unmapped
}

// A lockUser is one of the goroutines.
type lockUser struct {
	userConfig
	mutex   *client.Mutex
	counter *sharedCounter
	status  struct{ passes, tokens, broken atomic.Int64 }
}

// runUser is the main function of the process.
func runUser(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	var u userConfig
	f := flag.NewFlagSet(userCommand, flag.ContinueOnError)
	f.StringVar(&u.target, "target", "", "endpoints")
	f.IntVar(&u.locks, "locks", 1, "number of locks")
	f.IntVar(&u.goroutines, "goroutines", 1, "number of goroutines for each lock")
	f.BoolVar(&u.delegation, "delegation", false, "use client.WithDelegation")
	f.DurationVar(&u.section, "section", 0, "length of the critical section")
	f.DurationVar(&u.pause, "pause", 0, "pause after each Unlock")
	f.DurationVar(&u.ttl, "ttl", sessionTTL, "TTL of the sessions")
	f.StringVar(&u.counters, "counters", "", "file with counters that processes share")
	if err := f.Parse(args); err != nil {
		return err
	}
	counters, err := mapCounters(u.counters, u.locks)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var users []*lockUser
	for i := range u.locks {
		c, err := client.Dial(ctx, u.target, u.options()...)
		if err != nil {
			return err
		}
		m := c.Mutex(usedLock(i))
		for range u.goroutines {
			users = append(users, &lockUser{userConfig: u, mutex: m, counter: &counters[i]})
		}
	}
	var first, all sync.WaitGroup
	first.Add(len(users))
	for _, user := range users {
		all.Go(func() { user.run(ctx, first.Done) })
	}
	first.Wait()
	return u.answer(users, in, out, func() { stop(); all.Wait() })
}

// usedLock returns the name of a lock of user processes.
func usedLock(i int) string { return fmt.Sprintf("used/%d", i) }

func (u userConfig) options() []client.Option {
	options := []client.Option{client.WithName("bench"), client.WithTTL(u.ttl)}
	if u.delegation {
		options = append(options, client.WithDelegation())
	}
	return options
}

// answer reads requests until the end of the input, and then returns without closing the sessions.
func (userConfig) answer(users []*lockUser, in io.Reader, out io.Writer, stop func()) error {
	responses := json.NewEncoder(out)
	respond := func() error {
		var s userStatus
		for _, u := range users {
			s.Passes += u.status.passes.Load()
			s.Tokens += u.status.tokens.Load()
			s.Broken += u.status.broken.Load()
		}
		return responses.Encode(s)
	}
	err := respond()
	for requests := bufio.NewScanner(in); err == nil && requests.Scan(); {
		if requests.Text() == requestStop {
			stop()
		}
		err = respond()
	}
	if err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	return nil
}

// run uses the lock until ctx ends. It calls passed after the first time.
func (u *lockUser) run(ctx context.Context, passed func()) {
	for n := 1; ctx.Err() == nil; n++ {
		if n%tokenInterval == firstToken {
			u.useToken(context.WithoutCancel(ctx))
		} else {
			u.mutex.Lock()
			u.enter()
			u.mutex.Unlock()
		}
		u.status.passes.Add(1)
		if n == 1 {
			passed()
		}
		if u.pause > 0 {
			time.Sleep(u.pause)
		}
	}
}

// useToken uses the lock through LockContext, and checks the token.
func (u *lockUser) useToken(ctx context.Context) {
	h, err := u.mutex.LockContext(ctx)
	if err != nil {
		panic(err) // only if the client is closed
	}
	u.status.tokens.Add(1)
	if token := uint64(h.Token()); token <= u.counter.token.Swap(token) {
		u.status.broken.Add(1)
	}
	u.enter()
	if err := h.Unlock(ctx); err != nil && !errors.Is(err, client.ErrUnknown) {
		panic(err) // the lock was lost, so the counters cannot be exact
	}
}

// enter is the critical section.
func (u *lockUser) enter() {
	n := u.counter.n.Load()
	for began := time.Now(); time.Since(began) < u.section; { // keeps the processor busy
	}
	u.counter.n.Store(n + 1)
}
