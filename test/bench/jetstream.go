package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/bench/workload"
	"coordd.dev/test/daemons"
)

// All workloads share one stream and its consumer. speed.py and speed.mjs use the same names.
const (
	streamName   = "jobs"
	consumerName = "workers"
)

const (
	defaultPrefetch = 500 // of the Go client
	largePrefetch   = 5000

	// A bulk send keeps this much unconfirmed. The count is the Go client's default limit.
	publishWindow      = 4000
	publishWindowBytes = 4 << 20
)

const natsConfig = `server_name: %q
listen: %q
jetstream {store_dir: %q, sync_interval: always}
cluster {name: bench, listen: %q, routes: ["nats://%s"]}
`

// startJetStream starts three servers that sync every write, and creates the stream. The service's address is that of
// the server that leads both the stream and its consumer, which saves clients a hop.
func (s *system) startJetStream(ctx context.Context, binary, dir string) (*service, error) {
	block, err := ports.Reserve(2 * nodes)
	if err != nil {
		return nil, err
	}
	s.onClose(block.Close)
	clients, routes := block.Addresses()[:nodes], block.Addresses()[nodes:]
	v, servers := &service{}, map[string]*daemons.Process{}
	for i, address := range clients {
		data := filepath.Join(dir, fmt.Sprint("nats", i+1))
		config := fmt.Appendf(nil, natsConfig, address, address, data, routes[i], strings.Join(routes, `", "nats://`))
		if err := os.WriteFile(data+".conf", config, 0o600); err != nil {
			return nil, fmt.Errorf("configure nats-server: %w", err)
		}
		servers[address] = &daemons.Process{Name: "nats-server", Binary: binary, Args: []string{"-c", data + ".conf"}, LogFile: data + ".log"}
		v.processes = append(v.processes, servers[address])
	}
	return v, s.startServers(ctx, servers, func(ctx context.Context, address string) (err error) {
		v.address, err = createStream(ctx, address)
		return err
	})
}

// createStream returns the name of the stream's leader. It is idempotent, and fails until that server also leads the consumer.
func createStream(ctx context.Context, address string) (leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // servers ignore requests until they have a leader
	defer cancel()
	js, err := dialJetStream(address)
	if err != nil {
		return "", err
	}
	defer js.Conn().Close()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: streamName, Replicas: nodes, Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		return "", err
	}
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: consumerName, AckWait: turnTimeout,
		MaxAckPending: 2 * largePrefetch, // the default of 1,000 would throttle both prefetch sizes
	})
	if err != nil {
		return "", err
	}
	leader = stream.CachedInfo().Cluster.Leader
	if leader != "" && consumer.CachedInfo().Cluster.Leader == leader {
		return leader, nil
	}
	_, err = js.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER.LEADER.STEPDOWN."+streamName+"."+consumerName,
		fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, leader))
	return "", errors.Join(errors.New("the stream and its consumer have different leaders"), err)
}

func dialJetStream(address string) (jetstream.JetStream, error) {
	conn, err := nats.Connect(address)
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn, jetstream.WithDefaultTimeout(turnTimeout), jetstream.WithPublishAsyncMaxPending(2*publishWindow))
}

// jetStreamClient connects twice. The connections stay open until the process exits.
func jetStreamClient(ctx context.Context, address string) (workload.Client, error) {
	js, err1 := dialJetStream(address)
	workers, err2 := dialJetStream(address)
	if err := errors.Join(err1, err2); err != nil {
		return workload.Client{}, err
	}
	consumer, err := workers.Consumer(ctx, streamName, consumerName)
	return workload.Client{Queue: func(r workload.Request) workload.Queue { return stream{r, js, consumer} }}, err
}

// A stream is a [workload.Queue] in JetStream.
type stream struct {
	workload.Request
	js       jetstream.JetStream
	consumer jetstream.Consumer
}

func (s stream) Put(ctx context.Context, element string) error {
	data, err := json.Marshal(element)
	if err == nil {
		_, err = s.js.Publish(ctx, streamName, data)
	}
	return err
}

func (s stream) PutAll(ctx context.Context, elements []string) error {
	var pending []jetstream.PubAckFuture
	confirm := func(keep int) error {
		for ; len(pending) > keep; pending = pending[1:] {
			select {
			case <-pending[0].Ok():
			case err := <-pending[0].Err():
				return err
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	}
	for _, element := range elements {
		data, err := json.Marshal(element)
		if err != nil {
			return err
		}
		future, err := s.js.PublishAsync(streamName, data)
		if err != nil {
			return err
		}
		pending = append(pending, future)
		if err := confirm(min(publishWindow, publishWindowBytes/s.Size)); err != nil {
			return err
		}
	}
	return confirm(0)
}

// Close does nothing, because workers count their jobs.
func (stream) Close(context.Context) error { return nil }

// Work waits only for the last acknowledgement. The server commits those of one connection in order, and responds after
// the commit, so the last response confirms them all.
func (s stream) Work(ctx context.Context, job func(string)) error {
	var last jetstream.Msg
	err := s.consume(ctx, job, func(m jetstream.Msg, isLast bool) error {
		if isLast {
			last = m
			return nil
		}
		return m.Ack()
	})
	if err != nil {
		return err
	}
	return last.DoubleAck(ctx)
}

func (s stream) Deliveries(ctx context.Context, job func(string)) error {
	return s.consume(ctx, job, func(m jetstream.Msg, _ bool) error { return m.DoubleAck(ctx) })
}

// consume calls job and then ack for each of the request's messages. With one caller, it saves the handover to another goroutine.
func (s stream) consume(ctx context.Context, job func(string), ack func(m jetstream.Msg, isLast bool) error) error {
	messages, err := s.consumer.Messages(jetstream.PullMaxMessages(s.Prefetch))
	if err != nil {
		return err
	}
	defer messages.Stop()
	type task struct {
		message jetstream.Msg
		isLast  bool
	}
	run := func(t task) error {
		var element string
		if err := json.Unmarshal(t.message.Data(), &element); err != nil {
			return err
		}
		job(element)
		return ack(t.message, t.isLast)
	}
	var pool errgroup.Group
	tasks, dispatch := make(chan task, s.Count), run
	if s.Callers > 1 {
		dispatch = func(t task) error { tasks <- t; return nil }
		for range s.Callers {
			pool.Go(func() (err error) {
				for t := range tasks {
					err = errors.Join(err, run(t))
				}
				return err
			})
		}
	}
	defer context.AfterFunc(ctx, messages.Stop)()
	for left := s.Count; left > 0 && err == nil; left-- {
		var m jetstream.Msg
		if m, err = messages.Next(); err == nil {
			err = dispatch(task{m, left == 1})
		}
	}
	close(tasks)
	return errors.Join(err, pool.Wait())
}

// Delete empties the shared stream. The stream removes acknowledged messages in the background, so Delete waits for
// that, which would otherwise slow down the next turn.
func (s stream) Delete(ctx context.Context) (int, error) {
	consumer, err := s.consumer.Info(ctx)
	if err != nil {
		return 0, err
	}
	stored, err := s.js.Stream(ctx, streamName)
	if err != nil {
		return 0, err
	}
	left := consumer.NumAckPending + int(consumer.NumPending)
	for info := stored.CachedInfo(); int(info.State.Msgs) > left && consumer.NumPending == 0; {
		time.Sleep(10 * time.Millisecond)
		if info, err = stored.Info(ctx); err != nil {
			return 0, err
		}
	}
	if left == 0 {
		return 0, nil
	}
	return max(left, int(stored.CachedInfo().State.Msgs)), stored.Purge(ctx)
}
