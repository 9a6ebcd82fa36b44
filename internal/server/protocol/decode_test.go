package protocol

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
)

// Each string of a frame arrives unchanged if it is valid, and is rejected otherwise.
func TestDecodeFrameChecksEachString(t *testing.T) {
	paths := stringFields(new(coordv1.AttachRequest).ProtoReflect().Descriptor(), nil)
	if len(paths) < 30 {
		t.Fatalf("found only %d string fields", len(paths))
	}
	for _, path := range paths {
		for text, valid := range map[string]bool{"nächtlich": true, "n\xe4chtlich": false} {
			sent, got := new(coordv1.AttachRequest), new(coordv1.AttachRequest)
			setString(sent.ProtoReflect(), path, text)
			b, err := sent.MarshalVT()
			testenv.Must(t, err)
			if err := DecodeFrame(b, got); (err == nil) != valid || valid && !proto.Equal(got, sent) {
				t.Errorf("%s is %q: decoded %v, %v", path[len(path)-1].FullName(), text, got, err)
			}
		}
	}
}

// stringFields returns the path to each string field and map of strings below a message.
func stringFields(m protoreflect.MessageDescriptor, prefix []protoreflect.FieldDescriptor) (paths [][]protoreflect.FieldDescriptor) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		switch path := append(slices.Clone(prefix), f); {
		case f.IsMap(), f.Kind() == protoreflect.StringKind:
			paths = append(paths, path)
		case f.Message() != nil:
			paths = append(paths, stringFields(f.Message(), path)...)
		}
	}
	return paths
}

func setString(m protoreflect.Message, path []protoreflect.FieldDescriptor, text string) {
	switch f, value := path[0], protoreflect.ValueOfString(text); {
	case f.IsMap():
		m.Mutable(f).Map().Set(value.MapKey(), value)
	case len(path) == 1:
		m.Set(f, value)
	case f.IsList():
		setString(m.Mutable(f).List().AppendMutable().Message(), path[1:], text)
	default:
		setString(m.Mutable(f).Message(), path[1:], text)
	}
}
