package stream

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/multistream"
	"coordd.dev/internal/server/protocol"
)

// A slowClient blocks each Send until the test receives the message.
type slowClient struct {
	coordv1.SessionService_AttachServer
	messages chan *coordv1.AttachResponse
}

func (c slowClient) Send(m *coordv1.AttachResponse) error {
	c.messages <- m
	return nil
}

func (slowClient) Context() context.Context { return context.Background() }

// receive returns the number of outcomes that arrive before the server is idle.
func (c slowClient) receive() (outcomes int) {
	for {
		synctest.Wait()
		select {
		case m := <-c.messages:
			outcomes += len(m.GetOutcomes().GetOutcomes())
		default:
			return outcomes
		}
	}
}

// A shared stream coalesces wake-ups. Whatever enters the outbox between two messages of a batch must still be sent
// after the batch, without another wake-up.
func TestOutboxChangesDuringLargeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := multistream.New()
		defer link.Close(nil)
		go func() { _ = link.Write(func([]*coordv1.StreamPart) error { return nil }) }()
		part, err := link.Open()
		if err != nil {
			t.Fatal(err)
		}
		client := slowClient{messages: make(chan *coordv1.AttachResponse)}
		a := &attachment{stream: newStream(new(backlog)), grpc: client, part: part}
		a.wakePart = part.Wake
		ended := make(chan error, 1)
		go func() { ended <- a.serveShared() }()
		grant := func(n int) {
			a.push(slices.Repeat([]machine.Event{{Code: core.Granted}}, n), 1)
			a.wake()
			synctest.Wait()
		}
		const batch = protocol.MaxFrameOutcomes + 1

		grant(batch)
		grant(1)
		if got := client.receive(); got != batch+1 {
			t.Errorf("the client received %d outcomes, want %d", got, batch+1)
		}

		grant(batch)
		a.cut(func() error { return io.EOF })
		client.receive()
		if len(ended) == 0 || !errors.Is(<-ended, io.EOF) {
			t.Error("the stream did not end with the error of the cut")
		}
	})
}
