package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

const sessionTTL = 10 * time.Second

// startCoordd starts a cluster of coordd with its data below dir, and opens sessions.
func startCoordd(ctx context.Context, binary, dir string, wrap func(*client.Mutex) mutex, flags ...string) (*system, error) {
	d, err := daemons.Start(ctx, binary, dir, nodes, flags...)
	if err != nil {
		return nil, err
	}
	s := &system{}
	s.onClose(d.Stop)
	if err := s.openCoordd(ctx, d.Target(), wrap); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openCoordd opens sessions with coordd's client.
func (s *system) openCoordd(ctx context.Context, target string, wrap func(*client.Mutex) mutex) error {
	h := holderConfig{target: target, connections: numConnections, sessions: maxSessions, ttl: sessionTTL}
	clients, err := h.openSessions(ctx, nil) // no callback, because Unlock returns the loss of a hold
	if err != nil {
		return fmt.Errorf("open sessions of coordd: %w", err)
	}
	s.mutex = func(i int, lock string) mutex { return wrap(clients[i].Mutex(lock)) }
	s.onClose(func() error { return closeAll(clients) })
	return nil
}

// startCoorddOnEtcd starts a cluster that keeps its log in an etcd.
func startCoorddOnEtcd(ctx context.Context, b *bench, dir string) (*system, error) {
	members := filepath.Join(dir, "members")
	if err := mkdir(members); err != nil {
		return nil, err
	}
	e, err := startEtcd(ctx, b, members)
	if err != nil {
		return nil, err
	}
	s, err := startCoordd(ctx, b.coordd, dir, loop.Awaited, "--engine", "etcd", "--etcd-endpoints", strings.Join(e.Endpoints(), ","), "--etcd-compact")
	if err != nil {
		return nil, errors.Join(err, e.Stop())
	}
	s.closers = append([]func() error{e.Stop}, s.closers...) // after the nodes
	return s, nil
}
