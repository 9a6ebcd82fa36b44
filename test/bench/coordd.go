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

// externalEtcd is the value of -engine that starts an etcd cluster next to the nodes.
const externalEtcd = "etcd-external"

// onEtcd returns the flags of a node that keeps its log in e.
func onEtcd(e *daemons.Etcd) []string {
	return []string{"--engine", "etcd", "--etcd-endpoints", strings.Join(e.Endpoints(), ","), "--etcd-compact"}
}

// startEngine returns the node flags for -engine, and a function that stops the external etcd, if any.
func (b *bench) startEngine(ctx context.Context, dir string) (flags []string, stop func() error, err error) {
	if b.engine != externalEtcd {
		return []string{"--engine", b.engine}, func() error { return nil }, nil
	}
	e, err := startEtcd(ctx, b, dir)
	if err != nil {
		return nil, nil, err
	}
	return onEtcd(e), e.Stop, nil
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
	s, err := startCoordd(ctx, b.coordd, dir, loop.Awaited, onEtcd(e)...)
	if err != nil {
		return nil, errors.Join(err, e.Stop())
	}
	s.closers = append([]func() error{e.Stop}, s.closers...) // after the nodes
	return s, nil
}
