package etcdtest

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// startProcess is like [Start], but runs an etcd binary.
func startProcess(t testing.TB, binary string) *Server {
	t.Helper()
	// etcd 3.4 accepts only socket names of the form host:port, which it creates in its working directory.
	const socket, peerURL = "localhost:1", "unix://localhost:2"
	cmd := exec.Command(binary, "--name=test", "--data-dir="+t.TempDir(), "--unsafe-no-fsync", "--enable-grpc-gateway=false",
		"--heartbeat-interval=10", "--election-timeout=100",
		"--listen-client-urls=unix://"+socket, "--advertise-client-urls=unix://"+socket,
		"--listen-peer-urls="+peerURL, "--initial-advertise-peer-urls="+peerURL, "--initial-cluster=test="+peerURL)
	var log bytes.Buffer
	cmd.Dir, cmd.Stderr = shortDir(t), &log
	if err := cmd.Start(); err != nil {
		t.Fatalf("etcdtest: start: %v", err)
	}
	running, exited := context.WithCancel(context.Background())
	go func() {
		defer exited()
		_ = cmd.Wait() // if etcd fails, its log output shows why
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // the process may have exited already
		<-running.Done()
		if t.Failed() {
			t.Logf("etcdtest: log of %s:\n%s", binary, &log)
		}
	})
	s := &Server{t: t, socket: filepath.Join(cmd.Dir, socket)}
	ctx, cancel := context.WithTimeout(running, time.Minute)
	defer cancel()
	client := s.Client(NewLink())
	defer client.Close()
	for ctx.Err() == nil {
		try, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		_, err := client.Get(try, "ready")
		cancel()
		if err == nil {
			return s
		}
		client.ActiveConnection().ResetConnectBackoff()
	}
	t.Fatal("etcdtest: etcd has exited, or is not ready after a minute")
	return nil
}
