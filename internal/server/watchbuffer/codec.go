package watchbuffer

import (
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

// A Message is what a Queue passes to SendMsg. It is a mem.Buffer with one reference, and it counts as
// written when the last reference is freed. mem.NewBuffer cannot be used, because it reports the release
// only for buffers above 1 KiB.
type Message struct {
	mem.SliceBuffer
	refs     atomic.Int32
	queue    *Queue
	response *response
}

func newMessage(q *Queue, r *response) *Message {
	m := &Message{SliceBuffer: r.data, queue: q, response: r}
	m.Ref()
	return m
}

// Ref implements mem.Buffer.
func (m *Message) Ref() { m.refs.Add(1) }

// Free implements mem.Buffer.
func (m *Message) Free() {
	if m.refs.Add(-1) == 0 {
		m.queue.written <- struct{}{}
	}
}

// Text returns the response in another format, such as JSON. Watches that share the response also share the
// result, so all callers must pass the same encoding, and must not modify the result.
func (m *Message) Text(encode func(proto.Message) ([]byte, error)) ([]byte, error) {
	p, r := m.queue.pool, m.response
	p.mu.Lock()
	if r.text == nil {
		r.text = sync.OnceValues(func() ([]byte, error) { return p.transcode(r, encode) })
	}
	text := r.text
	p.mu.Unlock()
	return text()
}

func (p *Pool) transcode(r *response, encode func(proto.Message) ([]byte, error)) ([]byte, error) {
	decoded := new(coordv1.WatchResponse)
	if err := proto.Unmarshal(r.data, decoded); err != nil {
		return nil, err
	}
	text, err := encode(decoded)
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.cost > 0 {
		r.cost += int64(cap(text))
		p.use(int64(cap(text)))
	}
	return text, err
}

// Codec returns gRPC's protobuf codec, extended to send a Message without copying it.
func Codec() encoding.CodecV2 { return codec{encoding.GetCodecV2(grpcproto.Name)} }

type codec struct{ encoding.CodecV2 }

// A receiver takes a message without decoding it. The buffers are valid only during the call.
type receiver func(mem.BufferSlice)

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(*Message); ok {
		return mem.BufferSlice{m}, nil
	}
	return c.CodecV2.Marshal(v)
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if receive, ok := v.(receiver); ok {
		receive(data)
		return nil
	}
	return c.CodecV2.Unmarshal(data, v)
}
