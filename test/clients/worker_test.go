package clients_test

import (
	"fmt"
	"syscall"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Each worker has a running job and a pending receive when the leader stops responding. It is then stopped, or its client is
// closed, and its process is killed as soon as that call returns. Neither the job nor the next one loses an attempt.
func TestStopDuringFailover(t *testing.T) {
	needFull(t)
	t.Parallel()
	installed, cluster, ctx := installedLanguages(t), daemons.StartForTest(t, 3, "--election-timeout", "2s"), testContext(t)
	rival := dial(ctx, t, cluster)
	type stopper struct {
		driver  *driver
		queue   string
		command object
	}
	var stoppers []stopper
	for _, l := range installed {
		for _, command := range []object{{"do": "stop", "id": "work"}, {"do": "close", "id": "close"}} {
			d, queue := l.connect(ctx, t, cluster.Target(), object{"ttl": failoverTTL}), fmt.Sprint(l.name, "/", command["do"])
			d.must(put(queue, "wait"), "ok")
			d.must(object{"do": "work", "id": "work", "name": queue, "concurrency": 50}, "running")
			stoppers = append(stoppers, stopper{d, queue, command})
		}
	}
	for _, s := range stoppers {
		testenv.Eventually(t, func() error {
			d, err := rival.Describe(ctx, client.KindChan, s.queue)
			if err == nil && d.Waiting != 1 {
				return fmt.Errorf("%d calls wait for %s, want 1 for all idle slots", d.Waiting, s.queue)
			}
			return err
		})
	}

	leader, err := cluster.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, leader.Signal(syscall.SIGSTOP))
	stopped := make(chan error, len(stoppers))
	for _, s := range stoppers {
		go func() {
			_, err := s.driver.call(s.command, "ok")
			_ = s.driver.signal(syscall.SIGKILL) // it may have crashed
			stopped <- err
		}()
	}
	for range stoppers {
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	}
	testenv.Must(t, leader.Kill()) // it must not execute the requests in its sockets

	for _, s := range stoppers {
		queue := client.NewChan[string](rival, s.queue, capacity)
		testenv.Must(t, queue.SendContext(ctx, "next"))
		for range 2 {
			job, err := queue.RecvAck(ctx)
			testenv.Must(t, err)
			if job.Attempt != 1 {
				t.Errorf("%s: the job %q has attempt %d", s.queue, job.Value, job.Attempt)
			}
		}
	}
}
