package client_test

import (
	"encoding/json"
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

func wantUndecodable(t *testing.T, call string, err error, data string) {
	t.Helper()
	if e, ok := errors.AsType[*client.DecodeError](err); !ok || string(e.Data) != data {
		t.Errorf("%s returned %v, want a DecodeError with the bytes %s", call, err, data)
	}
}

func TestRemovedValuesThatCannotBeDecodedAreInTheError(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		ch, m := client.NewChan[string](c, "c", 1), client.NewMap[string, string](c, "m")
		foreign := client.NewChan[json.RawMessage](c, "c", 1, client.WithCodec(verbatim{}))
		last := func(_ string, _ bool, err error) error { return err }
		panicked := func(f func()) error { err, _ := panicOf(f).(error); return err }
		for call, remove := range map[string]func() error{
			"RecvContext":          func() error { return last(ch.RecvContext(ctx)) },
			"TryRecvContext":       func() error { return last(ch.TryRecvContext(ctx)) },
			"Recv":                 func() error { return panicked(func() { ch.Recv() }) },
			"TryRecv":              func() error { return panicked(func() { ch.TryRecv() }) },
			"All":                  func() error { return errOf(firstOf(ch.All(ctx))) },
			"Select":               func() error { return errOf(client.Select(ctx, ch.OnRecv())) },
			"LoadAndDeleteContext": func() error { return last(m.LoadAndDeleteContext(ctx, "k")) },
			"SwapContext":          func() error { return last(m.SwapContext(ctx, "k", "a")) },
		} {
			for _, data := range []string{`{"ID":1}`, `"half of an emoji: \ud83d"`, "\"caf\xe9\""} {
				foreign.Send(json.RawMessage(data))
				verbatimMap(c, "m").Store("k", json.RawMessage(data))
				wantUndecodable(t, call, remove(), data)
				foreign.TryRecv()
			}
		}
	})
}

// A remoteCodec needs a service that is down, such as one that has the decryption keys.
type remoteCodec struct{ client.Codec }

func (remoteCodec) Unmarshal([]byte, any) error { return status.Error(codes.Unavailable, "no keys") }

func TestAllDoesNotRetryAfterTheCodecFails(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		ch := client.NewChan[int](cluster.Dial(), "c", 2, client.WithCodec(remoteCodec{client.JSON()}))
		ch.Send(1)
		ch.Send(2)
		ch.Close()
		wantUndecodable(t, "All", errOf(firstOf(ch.All(t.Context()))), "1")
		wantEqual(t, "elements left", ch.Len(), 1)
	})
}
