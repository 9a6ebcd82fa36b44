package multistream_test

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/multistream"
)

// lockMessages returns the messages that locks need most often.
func lockMessages() ([]*coordv1.AttachRequest, []*coordv1.AttachResponse) {
	lock := &coordv1.Op{Seq: 1, Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{
		Arms: []*coordv1.Arm{{Kind: coordv1.Kind_KIND_LOCK, Name: "nächtlich", Delegated: true}}, Try: true,
	}}}
	unlock := &coordv1.Op{Seq: 300, Op: &coordv1.Op_End{End: &coordv1.End{Target: 299}}}
	granted := &coordv1.Outcome{Seq: 1, Code: coordv1.Code_CODE_GRANTED, Token: 1 << 40, Delegated: true}
	request := func(ops ...*coordv1.Op) *coordv1.AttachRequest {
		return &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{Ops: ops}}}
	}
	response := func(outcomes ...*coordv1.Outcome) *coordv1.AttachResponse {
		return &coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: &coordv1.Outcomes{Outcomes: outcomes}}}
	}
	return []*coordv1.AttachRequest{request(lock), request(unlock), request(lock, unlock, lock, unlock, lock, unlock, lock, unlock)},
		[]*coordv1.AttachResponse{response(granted), response(granted, granted, granted, granted, granted, granted, granted, granted)}
}

// compareCodecs encodes and decodes a message with both codecs, and compares the results.
func compareCodecs[M proto.Message](t rapid.TB, m M, marshal func(M) ([]byte, error), unmarshal func([]byte, M) error) {
	t.Helper()
	b, err := marshal(m)
	if _, lerr := proto.Marshal(m); (err == nil) != (lerr == nil) {
		t.Fatalf("%v: error %v, want %v", m, err, lerr)
	}
	if err != nil {
		return
	}
	got := m.ProtoReflect().New().Interface().(M)
	if err := proto.Unmarshal(b, got); err != nil || !proto.Equal(got, m) {
		t.Fatalf("%v was encoded as %v: %v", m, got, err)
	}
	compareDecoded(t, b, got, unmarshal)
}

// compareDecoded decodes b with both codecs, and compares the results. b may be malformed.
func compareDecoded[M proto.Message](t rapid.TB, b []byte, m M, unmarshal func([]byte, M) error) {
	t.Helper()
	want := m.ProtoReflect().New().Interface()
	lerr := proto.Unmarshal(b, want)
	original := bytes.Clone(b)
	err := unmarshal(b, m)
	clear(b)
	if (err == nil) != (lerr == nil) {
		t.Fatalf("%x: error %v, want %v", original, err, lerr)
	}
	if err == nil && !proto.Equal(m, want) {
		t.Fatalf("%x was decoded as\n%v, want\n%v", original, m, want)
	}
}

// fill sets some fields of a message, and of the messages in it.
func fill(t *rapid.T, m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for range min(fields.Len(), rapid.IntRange(1, 3).Draw(t, "fields")) {
		f := fields.Get(rapid.IntRange(0, min(fields.Len(), 4)-1).Draw(t, "field"))
		if rapid.IntRange(0, 9).Draw(t, "any") == 0 {
			f = fields.Get(rapid.IntRange(0, fields.Len()-1).Draw(t, "field"))
		}
		switch {
		case f.IsMap(), f.Message() != nil && depth == 0:
		case f.IsList():
			for list := m.Mutable(f).List(); list.Len() < rapid.IntRange(1, 3).Draw(t, "length"); {
				e := list.NewElement()
				if f.Message() != nil {
					fill(t, e.Message(), depth-1)
				}
				list.Append(e)
			}
		case f.Message() != nil:
			fill(t, m.Mutable(f).Message(), depth-1)
		default:
			n := rapid.OneOf(rapid.Uint64Range(0, 300), rapid.Uint64()).Draw(t, "number")
			m.Set(f, valueOf(f.Kind(), n, rapid.SampledFrom([]string{"", "a", "é", "\xff", strings.Repeat("n", 300)}).Draw(t, "text")))
		}
	}
}

// Whatever a message has, it is encoded and decoded as the protobuf library would.
func TestCodecMatchesLibrary(t *testing.T) {
	requests, responses := lockMessages()
	for _, m := range requests {
		compareCodecs(t, m, multistream.MarshalRequest, multistream.UnmarshalRequest)
	}
	for _, m := range responses {
		compareCodecs(t, m, multistream.MarshalResponse, multistream.UnmarshalResponse)
	}
	rapid.Check(t, func(t *rapid.T) {
		request, response := new(coordv1.AttachRequest), new(coordv1.AttachResponse)
		fill(t, request.ProtoReflect(), 5)
		compareCodecs(t, request, multistream.MarshalRequest, multistream.UnmarshalRequest)
		fill(t, response.ProtoReflect(), 5)
		compareCodecs(t, response, multistream.MarshalResponse, multistream.UnmarshalResponse)
	})
}

// The messages of locks lose no field that is added to them, whichever it is.
func TestCodecKeepsEachField(t *testing.T) {
	requests, responses := lockMessages()
	for _, m := range requests[:2] {
		setEachField(m.ProtoReflect(), func() { compareCodecs(t, m, multistream.MarshalRequest, multistream.UnmarshalRequest) })
	}
	setEachField(responses[0].ProtoReflect(), func() {
		compareCodecs(t, responses[0], multistream.MarshalResponse, multistream.UnmarshalResponse)
	})
}

// setEachField calls check with each field set that m, or a message in it, does not have. It leaves out those of a
// oneof, which would replace another one.
func setEachField(m protoreflect.Message, check func()) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case m.Has(f) && f.IsList() && f.Message() != nil:
			setEachField(m.Get(f).List().Get(0).Message(), check)
		case m.Has(f) && f.Message() != nil:
			setEachField(m.Get(f).Message(), check)
		case m.Has(f), f.ContainingOneof() != nil:
		default:
			value := m.NewField(f)
			switch {
			case f.IsList():
				value.List().Append(value.List().NewElement())
			case f.Message() == nil:
				value = valueOf(f.Kind(), 1, "x")
			}
			m.Set(f, value)
			check()
			m.Clear(f)
		}
	}
}

// valueOf returns n, or for a text or bytes text.
func valueOf(k protoreflect.Kind, n uint64, text string) protoreflect.Value {
	switch k {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(n%2 == 1)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n))
	case protoreflect.Int32Kind, protoreflect.Sint32Kind:
		return protoreflect.ValueOfInt32(int32(n))
	case protoreflect.Int64Kind, protoreflect.Sint64Kind:
		return protoreflect.ValueOfInt64(int64(n))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(n))
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOfUint64(n)
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(float64(n))
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte(text))
	default:
		panic(k)
	}
}

// FuzzDecode decodes messages that no client would send.
func FuzzDecode(f *testing.F) {
	requests, responses := lockMessages()
	for _, m := range requests {
		b, _ := proto.Marshal(m)
		f.Add(b)
	}
	for _, m := range responses {
		b, _ := proto.Marshal(m)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		compareDecoded(t, bytes.Clone(b), new(coordv1.AttachRequest), multistream.UnmarshalRequest)
		compareDecoded(t, bytes.Clone(b), new(coordv1.AttachResponse), multistream.UnmarshalResponse)
	})
}

// The messages of locks do not need the library, whose codec allocates several times for each op.
func TestCodecIsShort(t *testing.T) {
	requests, responses := lockMessages()
	for _, m := range requests {
		b, _ := multistream.MarshalRequest(m)
		most := float64(3 + len(m.GetOps().GetOps())*2)
		if n := testing.AllocsPerRun(100, func() { _ = multistream.UnmarshalRequest(b, new(coordv1.AttachRequest)) }); n > most {
			t.Errorf("%v: %v allocations, want at most %v", m, n, most)
		}
		if n := testing.AllocsPerRun(100, func() { _, _ = multistream.MarshalRequest(m) }); n > 1 {
			t.Errorf("encode %v: %v allocations, want 1", m, n)
		}
	}
	for _, m := range responses {
		b, _ := multistream.MarshalResponse(m)
		if n := testing.AllocsPerRun(100, func() { _ = multistream.UnmarshalResponse(b, new(coordv1.AttachResponse)) }); n > 5 {
			t.Errorf("%v: %v allocations, want 5", m, n)
		}
	}
}

func BenchmarkCodec(b *testing.B) {
	requests, responses := lockMessages()
	for _, codec := range []struct {
		name     string
		request  func(*coordv1.AttachRequest)
		response func(*coordv1.AttachResponse)
	}{
		{"multistream", func(m *coordv1.AttachRequest) {
			p, _ := multistream.MarshalRequest(m)
			_ = multistream.UnmarshalRequest(p, new(coordv1.AttachRequest))
		}, func(m *coordv1.AttachResponse) {
			p, _ := multistream.MarshalResponse(m)
			_ = multistream.UnmarshalResponse(p, new(coordv1.AttachResponse))
		}},
		{"library", func(m *coordv1.AttachRequest) {
			p, _ := proto.Marshal(m)
			_ = proto.Unmarshal(p, new(coordv1.AttachRequest))
		}, func(m *coordv1.AttachResponse) {
			p, _ := proto.Marshal(m)
			_ = proto.Unmarshal(p, new(coordv1.AttachResponse))
		}},
	} {
		b.Run(codec.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				codec.request(requests[0]) // lock
				codec.request(requests[1]) // unlock
				codec.response(responses[0])
			}
		})
	}
}
