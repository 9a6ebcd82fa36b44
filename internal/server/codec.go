package server

import (
	"bytes"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/protocol"
)

// A requestCodec is the gRPC server's codec. It keeps a request with a very long list from taking far more memory
// than its size suggests.
type requestCodec struct{ encoding.CodecV2 }

// Unmarshal implements encoding.CodecV2.
func (c requestCodec) Unmarshal(data mem.BufferSlice, v any) error {
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	switch v := v.(type) {
	case *coordv1.AttachManyRequest:
		rest, err := decodeParts(buffer.ReadOnlyData(), v)
		if len(rest) > 0 {
			v.ProtoReflect().SetUnknown(bytes.Clone(rest)) // for deliverParts
		}
		return err
	case proto.Message:
		b, err := protocol.ClipLists(buffer.ReadOnlyData(), v)
		if err != nil {
			return err
		}
		return proto.Unmarshal(b, v)
	}
	return c.CodecV2.Unmarshal(data, v)
}

// partsPerStep is how many parts of an AttachManyRequest are decoded at a time. The Go client never sends more.
const partsPerStep = 16 << 10

// decodeParts decodes the first parts in b into request, and returns the rest of b. An AttachManyRequest cannot be
// clipped like other requests, because any number of parts is valid. The codec stores the rest in place of the
// request's unknown fields.
func decodeParts(b []byte, request *coordv1.AttachManyRequest) (rest []byte, err error) {
	if len(b) > 2*partsPerStep { // a part takes at least two bytes
		rest = b
	}
	for i := 0; i < partsPerStep && len(rest) > 0; i++ {
		_, _, n := protowire.ConsumeField(rest)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		rest = rest[n:]
	}
	return rest, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b[:len(b)-len(rest)], request)
}
