package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

// memberTTL is long because this fill measures memory. The -fleet scenarios measure whether leases survive.
const memberTTL = 2 * time.Minute

// A member is one client of the "clients" or "holders" fill. It has its own connections, holds a lock, and may watch a map.
type member struct {
	client   *client.Client
	hold     *client.Hold
	watches  bool
	seen     atomic.Uint64 // revision of the last change that the watch has delivered
	joined   chan error    // receives the outcome of starting the watch
	watching sync.WaitGroup
}

type members struct {
	changed client.Revision // of the last change to the watched map

	mu  sync.Mutex // guards all while members join
	all []*member
}

func settingsOf(c *client.Client) *client.Map[int, int64] {
	return client.NewMap[int, int64](c, "a/settings")
}

// announce changes the map that the members watch.
func (r *fillRun) announce(ctx context.Context) error {
	settings := settingsOf(r.clients["a"])
	if err := settings.StoreContext(ctx, 1, time.Now().Unix()); err != nil {
		return err
	}
	for entry, err := range settings.All(ctx) {
		if err != nil {
			return err
		}
		r.members.changed = entry.Revision
	}
	return nil
}

// addMember returns once a new member holds its lock and the cluster has accepted its watch, if it has one.
func (r *fillRun) addMember(ctx context.Context, watches bool) (err error) {
	m := &member{watches: watches, joined: make(chan error, 1)}
	if m.client, err = r.dial(ctx, "a", client.WithTTL(memberTTL), client.WithLogger(slog.New(slog.NewTextHandler(m, nil)))); err != nil {
		return err
	}
	if m.hold, err = m.client.Mutex(fmt.Sprint("a/member/", r.names.Add(1))).LockContext(ctx); err == nil && watches {
		from := r.members.changed - 1 // so that the stream delivers a change at once
		m.watching.Go(func() { m.watch(ctx, from) })
		select {
		case err = <-m.joined:
		case <-time.After(memberTTL):
			err = errors.New("a watch was neither accepted nor rejected")
		}
	}
	if err != nil {
		return errors.Join(err, m.close())
	}
	r.members.mu.Lock()
	defer r.members.mu.Unlock()
	r.members.all = append(r.members.all, m)
	return nil
}

// checkMembers checks that every member still has its lock and receives changes, and that one can acquire another lock.
func (r *fillRun) checkMembers(ctx context.Context) error {
	all := r.members.all
	if len(all) == 0 {
		return nil
	}
	if err := r.announce(ctx); err != nil {
		return err
	}
	err := eventually(ctx, func() error {
		lost, behind := 0, 0
		for _, m := range all {
			if m.hold.Err() != nil {
				lost++
			} else if m.watches && m.seen.Load() < uint64(r.members.changed) {
				behind++
			}
		}
		if lost+behind > 0 {
			return fmt.Errorf("of %d clients, %d have lost their lock and %d others receive no changes", len(all), lost, behind)
		}
		return nil
	})
	if slices.ContainsFunc(r.steps, func(s *fillStep) bool { return s.kind == "sessions" || s.kind == "holders" }) {
		return err // team A has used up its room for locks on purpose
	}
	return errors.Join(err, all[0].client.Mutex("a/check").Do(ctx, func(context.Context, client.Token) error { return nil }))
}

func (m *member) watch(ctx context.Context, from client.Revision) {
	for event, err := range settingsOf(m.client).Watch(ctx, from) {
		if errors.Is(err, client.ErrSkipped) { // other writes have displaced the history during a leader change
			m.watch(ctx, 0)
			return
		}
		m.seen.Store(uint64(event.Revision))
		m.report(err)
	}
}

// report passes the first outcome to addMember.
func (m *member) report(err error) {
	select {
	case m.joined <- err:
	default:
	}
}

// Write receives the client's log, which is the only sign of a rejected watch, because the client retries it.
func (m *member) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "because of a limit") {
		m.report(fmt.Errorf("%w: %s", client.ErrLimit, strings.TrimSpace(text)))
	}
	return len(line), nil
}

func (m *member) close() error {
	defer m.watching.Wait()
	return m.client.Close()
}

func (ms *members) close() error {
	all := ms.all
	ms.all = nil
	return forEach(sessionOpeners, len(all), func(i int) error { return all[i].close() })
}
