package contract

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

var callSyntax = regexp.MustCompile(`^(?:(\w+)=)?(?:(\w+)\.)?(\w+)(.*)`)

// A call is an RPC in a script.
type call struct {
	label    string
	method   protoreflect.MethodDescriptor
	requests []proto.Message // exactly one, unless the method takes a stream
}

func (in *interpreter) parseCall(ctx context.Context, text string) call {
	parts := callSyntax.FindStringSubmatch(text)
	c, session := call{label: cmp.Or(parts[1], strconv.Itoa(in.line)), method: findMethod(parts[3])}, parts[2]
	for fields := range strings.SplitSeq(parts[4], " | ") {
		request := newMessage(c.method.Input())
		check(prototext.Unmarshal([]byte(in.expand(ctx, fields)), request))
		c.requests = append(c.requests, request)
	}
	if session != "" {
		request, fields := c.requests[0].ProtoReflect(), c.method.Input().Fields()
		request.Set(fields.ByName("lease"), protoreflect.ValueOf(in.session(ctx, session).lease.ProtoReflect()))
		if id := fields.ByName("request_id"); id != nil && !request.Has(id) {
			request.Set(id, protoreflect.ValueOf(c.label))
		}
	}
	return c
}

// findMethod returns a method of any service.
func findMethod(name string) (method protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("coord.v1", func(file protoreflect.FileDescriptor) bool {
		if file.Services().Len() > 0 {
			method = file.Services().Get(0).Methods().ByName(protoreflect.Name(name))
		}
		return method == nil
	})
	if method == nil {
		fail(fmt.Errorf("no service has the method %s", name))
	}
	return method
}

func newMessage(d protoreflect.MessageDescriptor) proto.Message {
	return must(protoregistry.GlobalTypes.FindMessageByName(d.FullName())).New().Interface()
}

// mayBeStale reports whether a node serves the call from its local state.
func (c call) mayBeStale() bool {
	r, ok := c.requests[0].(interface{ GetStale() bool })
	return ok && r.GetStale() || c.method.Parent().Name() == "OverviewService"
}

func (c call) send(ctx context.Context, api *apiClient) (proto.Message, error) {
	name, response := fmt.Sprintf("/%s/%s", c.method.Parent().FullName(), c.method.Name()), newMessage(c.method.Output())
	if !c.method.IsStreamingServer() {
		return response, api.Invoke(ctx, name, c.requests[0], response)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*attemptLimit)
	defer cancel()
	stream, err := api.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: c.method.IsStreamingClient()}, name)
	for i := 0; err == nil && i < len(c.requests); i++ {
		_ = stream.SendMsg(c.requests[i]) // RecvMsg returns the cause of a failure
		err = stream.RecvMsg(response)
	}
	if err = withReason(err); isTransient(err) {
		api.failovers.Add(1)
		return nil, errors.Join(errInconclusive, err)
	}
	return response, err
}

// satisfies evaluates a condition of the form PATH=VALUE or PATH>NUMBER.
func satisfies(m proto.Message, condition string) bool {
	i := strings.IndexAny(condition, "=>")
	path, want := condition[:i], condition[i+1:]
	return !slices.ContainsFunc(lookUp(m.ProtoReflect(), path), func(got string) bool {
		if condition[i] == '=' {
			return got != want
		}
		n, err := strconv.ParseUint(got, 10, 64)
		return err != nil || n <= must(strconv.ParseUint(want, 10, 64))
	})
}

// lookUp returns the values at a path, as literals of the protobuf text format.
func lookUp(m protoreflect.Message, path string) (values []string) {
	name, rest, _ := strings.Cut(path, ".")
	field := m.Descriptor().Fields().ByName(protoreflect.Name(name))
	if field == nil {
		panic(fmt.Errorf("%s has no field %q", m.Descriptor().Name(), name))
	}
	if !field.IsList() {
		return literals(field, m.Get(field), rest)
	}
	list := m.Get(field).List()
	switch index, rest, _ := strings.Cut(rest, "."); index {
	case "#":
		return []string{strconv.Itoa(list.Len())}
	case "*":
		for i := range list.Len() {
			values = append(values, literals(field, list.Get(i), rest)...)
		}
		return values
	default:
		if i := must(strconv.Atoi(index)); i < list.Len() {
			return literals(field, list.Get(i), rest)
		}
		return []string{"missing"}
	}
}

// literals continues lookUp at one value of a field.
func literals(field protoreflect.FieldDescriptor, v protoreflect.Value, rest string) []string {
	switch v := v.Interface().(type) {
	case protoreflect.Message:
		return lookUp(v, rest)
	case protoreflect.EnumNumber:
		return []string{string(field.Enum().Values().ByNumber(v).Name())}
	case string, []byte:
		return []string{fmt.Sprintf("%q", v)}
	default:
		return []string{fmt.Sprint(v)}
	}
}
