package protocodec_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"coordd.dev/client"
	"coordd.dev/client/protocodec"
	"coordd.dev/coordtest"
)

// A channel transports protobuf messages. Only its declaration names the codec.
func Example() {
	remind := func(ctx context.Context, c *client.Client) error {
		reminders := client.NewChan[*timestamppb.Timestamp](c, "reminders", 10,
			client.WithCodec(protocodec.New[*timestamppb.Timestamp]()))
		if err := reminders.SendContext(ctx, timestamppb.New(time.Unix(1e9, 0))); err != nil {
			return err
		}
		at, _, err := reminders.RecvContext(ctx)
		if err != nil {
			return err
		}
		fmt.Println(at.AsTime())
		return nil
	}
	_ = remind // needs a client from client.Dial
	fmt.Println(protocodec.New[*timestamppb.Timestamp]().Name())
	// Output: protobuf/google.protobuf.Timestamp
}

func TestRoundTrip(t *testing.T) {
	c := protocodec.New[*structpb.Struct]()
	fields := make(map[string]any)
	for i := range 20 {
		fields[fmt.Sprint(i)] = i
	}
	sent, err := structpb.NewStruct(fields)
	if err != nil {
		t.Fatal(err)
	}
	data, err := c.Marshal(sent)
	if err != nil {
		t.Fatal(err)
	}
	var got *structpb.Struct
	var some any
	if err := errors.Join(c.Unmarshal(data, &got), c.Unmarshal(data, &some)); err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(sent, got) || !proto.Equal(sent, some.(proto.Message)) {
		t.Errorf("the message %v was decoded as %v and %v", sent, got, some)
	}
	for range 20 { // the map has twenty fields, which protobuf may encode in any order
		if again, err := c.Marshal(got); err != nil || string(again) != string(data) {
			t.Fatalf("an equal message was encoded differently; %v", err)
		}
	}
}

func TestWrongTypesAreRefused(t *testing.T) {
	c := protocodec.New[*durationpb.Duration]()
	var m *durationpb.Duration
	var other *timestamppb.Timestamp
	for name, f := range map[string]func() error{
		"encode another message":   func() error { _, err := c.Marshal(timestamppb.Now()); return err },
		"encode nil":               func() error { _, err := c.Marshal(m); return err },
		"decode into another type": func() error { return c.Unmarshal(nil, &other) },
		"decode into a message":    func() error { return c.Unmarshal(nil, &durationpb.Duration{}) },
	} {
		if err := f(); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: error is %v, want ErrInvalid", name, err)
		}
	}
	if err := c.Unmarshal([]byte{0xff}, &m); err == nil || m != nil {
		t.Errorf("Unmarshal of invalid data returned %v and set %v", err, m)
	}
	defer func() {
		if recover() == nil {
			t.Error("New accepted an interface")
		}
	}()
	protocodec.New[proto.Message]()
}

// The cluster accepts names of codecs with up to 64 bytes.
func TestNameIsTruncated(t *testing.T) {
	const full = "google.protobuf.FieldOptions.EditionDefault"
	if name := protocodec.New[*descriptorpb.FieldOptions_EditionDefault]().Name(); name != "protobuf/"+full {
		t.Errorf("the name of the codec is %q", name)
	}
	name := protocodec.New[*longNamed]().Name()
	if len(name) != 64 || !strings.HasSuffix(name, "google.protobuf.Long") || !strings.HasPrefix(name, "protobuf/") {
		t.Errorf("the name of the codec is %q, want 64 bytes with the end of the message's name", name)
	}
}

// Client a uses a channel and a map with one message. Client b gets an error with another message
// or with JSON, and works with the same message.
func TestMismatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		ctx := t.Context()
		a, b := cluster.Dial(), cluster.Dial()
		durations := client.WithCodec(protocodec.New[*durationpb.Duration]())
		ch := client.NewChan[*durationpb.Duration](a, "waits", 1, durations)
		m := client.NewMap[string, *durationpb.Duration](a, "waits", durations)
		second, minute := durationpb.New(time.Second), durationpb.New(time.Minute)
		if err := errors.Join(ch.SendContext(ctx, second), m.StoreContext(ctx, "n1", second)); err != nil {
			t.Fatal(err)
		}

		times := client.WithCodec(protocodec.New[*timestamppb.Timestamp]())
		_, _, err := client.NewChan[*timestamppb.Timestamp](b, "waits", 1, times).RecvContext(ctx)
		wantMismatch(t, err)
		_, _, err = client.NewMap[string, *timestamppb.Timestamp](b, "waits", times).LoadContext(ctx, "n1")
		wantMismatch(t, err)
		_, _, err = client.NewMap[string, *durationpb.Duration](b, "waits").LoadContext(ctx, "n1") // JSON
		wantMismatch(t, err)

		got, ok, err := client.NewChan[*durationpb.Duration](b, "waits", 1, durations).RecvContext(ctx)
		if err != nil || !ok || !proto.Equal(got, second) {
			t.Errorf("b received %v, %t, %v, want %v", got, ok, err, second)
		}
		same := client.NewMap[string, *durationpb.Duration](b, "waits", durations)
		swapped, err := same.CompareAndSwapContext(ctx, "n1", durationpb.New(time.Second), minute)
		if err != nil || !swapped {
			t.Errorf("CompareAndSwap with an equal message returned %t, %v", swapped, err)
		}
		if got, _, err := m.LoadContext(ctx, "n1"); err != nil || !proto.Equal(got, minute) {
			t.Errorf("a loaded %v, %v, want %v", got, err, minute)
		}
	})
}

func wantMismatch(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, client.ErrMismatch) || !strings.Contains(fmt.Sprint(err), "different codec") {
		t.Errorf("error is %v, want ErrMismatch about the codec", err)
	}
}

// A longNamed is a message whose name has more than 64 bytes. No generated message in the
// dependencies has such a name.
type longNamed struct{}

func (*longNamed) ProtoReflect() protoreflect.Message {
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name:        proto.String("long.proto"),
		Package:     proto.String(strings.Repeat("a.very.", 9) + "google.protobuf"),
		MessageType: []*descriptorpb.DescriptorProto{{Name: proto.String("Long")}},
	}, protoregistry.GlobalFiles)
	if err != nil {
		panic(err)
	}
	return dynamicpb.NewMessage(file.Messages().Get(0))
}
