package clients_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A job is an element of the queue that all languages share.
type job struct {
	From   string `json:"from"`
	Number int    `json:"number"`
	Text   string `json:"text"`
}

// jobText has characters that encoders of JSON treat differently.
const jobText = "Zürich \U0001F512 <\"\\\n\u2028>"

// A worker is a producer and a consumer in one language.
type worker struct {
	name    string
	produce func(job) error
	consume func() (job, error) // with acknowledgement; the error is errDrained at the end
}

var errDrained = errors.New("the queue is closed and empty")

func goWorker(ctx context.Context, queue *client.Chan[job]) worker {
	return worker{"go", func(j job) error { return queue.SendContext(ctx, j) }, func() (job, error) {
		d, err := queue.RecvAck(ctx)
		if errors.Is(err, client.ErrClosed) {
			return job{}, errDrained
		} else if err != nil {
			return job{}, err
		}
		return d.Value, d.Ack(ctx)
	}}
}

func driverWorker(d *driver) worker {
	produce := func(j job) error {
		_, err := d.call(put("jobs", j), "ok")
		return err
	}
	return worker{d.name, produce, func() (j job, err error) {
		r, err := d.call(object{"do": "get", "id": "get", "name": "jobs"}, "held")
		if r.fields["result"] == "closed" {
			return j, errDrained
		} else if err != nil {
			return j, err
		}
		_, err = d.call(object{"do": "ack", "id": "get"}, "ok")
		return j, errors.Join(err, json.Unmarshal([]byte(encode(r.fields["value"])), &j))
	}}
}

// All languages put jobs into one queue and take them out, while leaders are killed. Each job arrives once, unchanged.
func TestOneQueue(t *testing.T) {
	needFull(t)
	t.Parallel()
	installed, cluster, ctx := installedLanguages(t), daemons.StartForTest(t, 3), testContext(t)
	queue := client.NewChan[job](dial(ctx, t, cluster), "jobs", capacity)
	workers := []worker{goWorker(ctx, queue)}
	for _, l := range installed {
		workers = append(workers, driverWorker(l.connect(ctx, t, cluster.Target(), object{"ttl": failoverTTL})))
	}
	var received inbox[job]
	var producers, consumers []*loop
	for _, w := range workers {
		producers = append(producers, startLoop(t, w.name, func(i int) error {
			return errors.Join(w.produce(job{w.name, i, jobText}), pause(ctx, seconds(0.05))) // lets the consumers keep up
		}))
		consumers = append(consumers, startLoop(t, w.name+" as consumer", func(int) error {
			j, err := w.consume()
			if err == nil {
				received.add(j)
			}
			return err
		}))
	}
	killLeaders(ctx, t, cluster, slices.Concat(producers, consumers))
	for _, l := range producers {
		testenv.Must(t, l.finish())
	}
	testenv.Must(t, queue.CloseContext(ctx))
	for _, l := range consumers {
		if <-l.done; !errors.Is(l.err, errDrained) {
			t.Fatalf("%s: %v", l.name, l.err)
		}
	}

	numbers := map[string][]int{}
	for _, j := range received.all() {
		if j.Text != jobText {
			t.Fatalf("a job has changed to %+v", j)
		}
		numbers[j.From] = append(numbers[j.From], j.Number)
	}
	for i, l := range producers {
		t.Logf("%s has put %d jobs and taken %d", l.name, l.rounds.Load(), consumers[i].rounds.Load())
		expectCount(t, l.name, slices.Sorted(slices.Values(numbers[l.name])), l)
	}
}
