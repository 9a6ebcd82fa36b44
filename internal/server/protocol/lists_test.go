package protocol

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/testenv"
)

// A fieldPath leads from a request to one of its repeated or map fields.
type fieldPath []protoreflect.FieldDescriptor

func pathsIn(m protoreflect.MessageDescriptor, prefix fieldPath) (paths []fieldPath) {
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		path := append(slices.Clone(prefix), field)
		if field.Cardinality() == protoreflect.Repeated {
			paths = append(paths, path)
		}
		if field.Message() != nil {
			paths = append(paths, pathsIn(field.Message(), path)...)
		}
	}
	return paths
}

// build returns a request with n elements at the end of the path. Each is long enough to be valid.
func (p fieldPath) build(t *testing.T, n int) proto.Message {
	requestType, err := protoregistry.GlobalTypes.FindMessageByName(p[0].ContainingMessage().FullName())
	testenv.Must(t, err)
	request := requestType.New()
	m, last := request, p[len(p)-1]
	for _, field := range p[:len(p)-1] {
		if field.IsList() {
			m = m.Mutable(field).List().AppendMutable().Message()
		} else {
			m = m.Mutable(field).Message()
		}
	}
	for i := range n {
		if last.IsMap() {
			m.Mutable(last).Map().Set(protoreflect.ValueOf(strconv.Itoa(1e6+i)).MapKey(), protoreflect.ValueOf(""))
			continue
		}
		list := m.Mutable(last).List()
		switch e := list.NewElement().Interface().(type) {
		case protoreflect.Message:
			switch e := e.Interface().(type) {
			case *coordv1.Arm:
				e.Kind, e.Name = coordv1.Kind_KIND_LOCK, "a"
			case *coordv1.NamedHold:
				e.SessionId, e.Seq = 1, 1
			}
			list.Append(protoreflect.ValueOf(e))
		case int64:
			list.Append(protoreflect.ValueOf(int64(i)))
		default:
			list.Append(list.NewElement())
		}
	}
	return request.Interface()
}

// clipAndDecode returns what the server decodes from a request. Padding makes even a short request large enough to be
// clipped.
func clipAndDecode(t *testing.T, b []byte, like proto.Message) proto.Message {
	t.Helper()
	b = protowire.AppendBytes(protowire.AppendTag(b, 999, protowire.BytesType), make([]byte, maxUnclipped))
	original := bytes.Clone(b)
	clipped, err := ClipLists(b, like)
	got := like.ProtoReflect().New().Interface()
	testenv.Must(t, err, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(clipped, got))
	if !bytes.Equal(b, original) {
		t.Error("ClipLists modified its input")
	}
	return got
}

func encode(t *testing.T, m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	testenv.Must(t, err)
	return b
}

// Each list of each request is unchanged at its limit, and exceeds the limit by exactly one once it is clipped.
func TestEveryListIsClipped(t *testing.T) {
	check := func(path fieldPath, unary bool) {
		field := path[len(path)-1]
		limit := limitOf(field).elements
		if limit == math.MaxInt {
			// The server decodes parts in steps, and TestShortElementEndsList covers key checks.
			if name := field.FullName(); name != "coord.v1.AttachManyRequest.parts" && name != "coord.v1.CheckKeysRequest.ops" {
				t.Errorf("limitOf has no entry for %s", name)
			}
			return
		}
		for sent, kept := range map[int]int{limit: limit, limit + 9: limit + 1} {
			request, want := path.build(t, sent), path.build(t, kept)
			if !proto.Equal(clipAndDecode(t, encode(t, request), request), want) {
				t.Errorf("%s: %d elements are not clipped to %d", field.FullName(), sent, kept)
			}
			if !unary {
				continue
			}
			padded := protojson.Format(request) + strings.Repeat(",", maxUnclipped)
			text, err := ClipJSONLists([]byte(padded), request.ProtoReflect().Descriptor())
			if testenv.Must(t, err, protojson.Unmarshal(bytes.TrimRight(text, ","), request)); !proto.Equal(request, want) {
				t.Errorf("%s: %d elements in JSON are not clipped to %d", field.FullName(), sent, kept)
			}
		}
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("coord.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			for j, methods := 0, file.Services().Get(i).Methods(); j < methods.Len(); j++ {
				for _, path := range pathsIn(methods.Get(j).Input(), nil) {
					check(path, !methods.Get(j).IsStreamingClient())
				}
			}
		}
		return true
	})
}

func frameOfWaits(waits ...*coordv1.Wait) *coordv1.AttachRequest {
	ops := new(coordv1.Ops)
	for i, w := range waits {
		ops.Ops = append(ops.Ops, &coordv1.Op{Seq: uint64(i + 1), Op: &coordv1.Op_Wait{Wait: w}})
	}
	return &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: ops}}
}

// A frame could otherwise hold a thousand ops with a thousand empty arms each. Other ops are unaffected.
func TestShortElementEndsList(t *testing.T) {
	arm, hold := &coordv1.Arm{Kind: coordv1.Kind_KIND_LOCK, Name: "a"}, &coordv1.NamedHold{SessionId: 1, Seq: 1}
	full := &coordv1.Wait{Arms: slices.Repeat([]*coordv1.Arm{arm}, core.MaxArms)}
	key := new(keyop.Op).Append(nil)
	for _, c := range []struct{ sent, want proto.Message }{
		{
			frameOfWaits(full, &coordv1.Wait{Arms: []*coordv1.Arm{arm, {}, arm}, Lineage: []*coordv1.NamedHold{{}, hold}}, full),
			frameOfWaits(full, &coordv1.Wait{Arms: []*coordv1.Arm{arm, {}}, Lineage: []*coordv1.NamedHold{{}}}, full),
		},
		{&coordv1.CheckKeysRequest{Ops: [][]byte{key, key[1:], key}}, &coordv1.CheckKeysRequest{Ops: [][]byte{key, key[1:]}}},
	} {
		if !proto.Equal(clipAndDecode(t, encode(t, c.sent), c.sent), c.want) {
			t.Errorf("the %T is not clipped after its first short element", c.sent)
		}
	}
}

// The protobuf format has several encodings for one message.
func TestClipUnusualEncodings(t *testing.T) {
	varints := func(field protowire.Number, n int) []byte {
		return bytes.Repeat(protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), 7), n)
	}
	release := new(coordv1.ReleaseRequest)
	mixed := append(varints(5, core.MaxSlots-1), encode(t, &coordv1.ReleaseRequest{Slots: make([]int64, 9)})...)
	for name, b := range map[string][]byte{"unpacked": varints(5, 2*core.MaxSlots), "mixed": mixed} {
		if got := clipAndDecode(t, b, release).(*coordv1.ReleaseRequest); len(got.GetSlots()) != core.MaxSlots+1 {
			t.Errorf("%s: got %d slots, want %d", name, len(got.GetSlots()), core.MaxSlots+1)
		}
	}

	lock := &coordv1.LockRequest{Names: []string{"a", "b"}}
	if got := clipAndDecode(t, append(varints(3, 2*core.MaxArms), encode(t, lock)...), lock); !proto.Equal(got, lock) {
		t.Errorf("fields with the wrong wire type count as elements: got %v", got)
	}

	frame := frameOfWaits(new(coordv1.Wait))
	if got := clipAndDecode(t, bytes.Repeat(encode(t, frame), maxOps), frame).(*coordv1.AttachRequest); len(got.GetOps().GetOps()) != maxOps {
		t.Errorf("concatenated frames have %d ops, want %d", len(got.GetOps().GetOps()), maxOps)
	}
	for name, b := range map[string][]byte{
		"too many ops in concatenated frames": bytes.Repeat(encode(t, frame), 2*maxOps),
		"truncated":                           append(bytes.Repeat(encode(t, frame), maxUnclipped), 0x12),
	} {
		if _, err := ClipLists(b, frame); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestClipMalformedJSON(t *testing.T) {
	arms := `{"arms":[` + strings.Repeat("{},", 9*core.MaxArms)
	for _, text := range []string{arms, arms + "]}", arms + `{}],"lineage":[}`} {
		if _, err := ClipJSONLists([]byte(text), new(coordv1.SelectRequest).ProtoReflect().Descriptor()); err == nil {
			t.Errorf("no error for a body that ends in %s", text[len(text)-16:])
		}
	}
}

func TestKeyOpIsClipped(t *testing.T) {
	op, err := ParseKeyOp((&keyop.Op{Names: make([]string, 999), Sessions: make([]core.SessionID, 999), Owner: "o"}).Append(nil))
	if err != nil || len(op.Names) != keyop.MaxKeys+1 || len(op.Sessions) != keyop.MaxKeys+1 || op.Owner != "o" {
		t.Errorf("got %+v, %v", op, err)
	}
}
