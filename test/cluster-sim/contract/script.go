package contract

import (
	"bufio"
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	coordv1 "coordd.dev/api/coord/v1"
)

//go:embed scripts
var scriptFiles embed.FS

var placeholder = regexp.MustCompile(`@[\w/]*|\$[\w.]+`)

func apiScripts() []scenario {
	return append(scripts("scripts/api"), newScript("empty-requests", emptyRequests()))
}

func scripts(dir string) (all []scenario) {
	for _, file := range must(scriptFiles.ReadDir(dir)) {
		all = append(all, newScript(file.Name(), string(must(scriptFiles.ReadFile(dir+"/"+file.Name())))))
	}
	return all
}

// emptyRequests returns a script that checks that each method about an object or a hold rejects an empty request. If
// the method takes a lease, it must also reject a request that has only a lease and a request ID. With access
// control, a request that identifies no resource is forbidden rather than invalid.
func emptyRequests() string {
	var lines []string
	protoregistry.GlobalFiles.RangeFilesByPackage("coord.v1", func(file protoreflect.FileDescriptor) bool {
		if file.Services().Len() == 0 {
			return true
		}
		methods := file.Services().Get(0).Methods()
		for i := range methods.Len() {
			m := methods.Get(i)
			has := func(field protoreflect.Name) bool { return m.Input().Fields().ByName(field) != nil }
			if has("lease") || has("name") && m.Name() != "Watch" && m.Name() != "GetWaitGraph" { // these default to all objects
				lines = append(lines, fmt.Sprintf("%s -> INVALID|FORBIDDEN", m.Name()))
			}
			if has("lease") && m.Input().Fields().Len() > 2 {
				lines = append(lines, fmt.Sprintf("a.%s -> INVALID|FORBIDDEN", m.Name()))
			}
		}
		return true
	})
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// An interpreter executes a script. The package documentation describes the syntax.
type interpreter struct {
	*stage
	line      int
	responses map[string]proto.Message                 // by label
	started   map[string]func() (proto.Message, error) // by label
	redis     *bufio.ReadWriter                        // nil before the first Redis command
}

func newScript(file, text string) scenario {
	return scenario{strings.TrimSuffix(file, ".txt"), func(ctx context.Context, s *stage) {
		in := &interpreter{stage: s, responses: map[string]proto.Message{}, started: map[string]func() (proto.Message, error){}}
		for line := range strings.Lines(text) {
			in.line++
			line = strings.TrimSpace(line)
			if err := catch(func() { in.execute(ctx, line) }); err != nil {
				panic(fmt.Errorf("%s:%d: %s: %w", file, in.line, line, err))
			}
		}
	}}
}

func (in *interpreter) execute(ctx context.Context, line string) {
	command, want, _ := strings.Cut(line, " -> ")
	switch keyword, rest, _ := strings.Cut(command, " "); keyword {
	case "", "#":
	case "start":
		c := in.parseCall(ctx, rest)
		in.started[c.label] = start(ctx, in.stage, func() (proto.Message, error) { return c.send(ctx, in.api) })
	case "await":
		response, err := in.started[rest]()
		in.responses[rest] = response
		check(in.compare(ctx, response, err, want))
	case "until":
		eventually(ctx, func() bool { return in.try(ctx, in.parseCall(ctx, rest), want) == nil })
	case "assume":
		if err := in.try(ctx, in.parseCall(ctx, rest), want); err != nil {
			panic(errors.Join(errInconclusive, err))
		}
	case "abandon":
		session := in.session(ctx, rest)
		assume(in.renew(ctx, session.lease))
		session.stopRenewing()
		session.abandoned = true
	case "redis":
		in.callRedis(ctx, strings.Fields(strings.ReplaceAll(in.expand(ctx, rest), `"`, "")), in.expand(ctx, want))
	default:
		c := in.parseCall(ctx, command)
		err := in.try(ctx, c, want)
		if err != nil && c.mayBeStale() {
			in.onCurrentState(ctx, func() { err = in.try(ctx, c, want) })
		}
		check(err)
	}
}

// try makes a call, and returns an error unless the call has the expected result.
func (in *interpreter) try(ctx context.Context, c call, want string) error {
	response, err := c.send(ctx, in.api)
	in.responses[c.label] = response
	return in.compare(ctx, response, err, want)
}

// onCurrentState calls read once the current node has applied all earlier calls. If the node restarts or the client
// fails over in the meantime, the scenario is inconclusive.
func (in *interpreter) onCurrentState(ctx context.Context, read func()) {
	index, cluster := must(in.list(ctx)).GetIndex(), coordv1.NewClusterServiceClient(in.api)
	var before *coordv1.StatusResponse
	var failovers int64
	eventually(ctx, func() bool {
		failovers = in.api.failovers.Load()
		before = must(cluster.Status(ctx, &coordv1.StatusRequest{}))
		return before.GetAppliedIndex() >= index
	})
	read()
	after := must(cluster.Status(ctx, &coordv1.StatusRequest{}))
	assume(after.GetProcessId() == before.GetProcessId() && in.api.failovers.Load() == failovers)
}

func (in *interpreter) compare(ctx context.Context, response proto.Message, err error, want string) error {
	if want != "" && !strings.ContainsAny(want, "=>") {
		if got, _ := errors.AsType[reason](err); slices.Contains(strings.Split(want, "|"), string(got)) {
			return nil
		}
		return fmt.Errorf("want %s, got %w", want, cmp.Or(err, fmt.Errorf("the response {%v}", response)))
	}
	if err != nil {
		return err
	}
	for condition := range strings.FieldsSeq(want) {
		if condition = in.expand(ctx, condition); !satisfies(response, condition) {
			return fmt.Errorf("want %s, got {%v}", condition, response)
		}
	}
	return nil
}

// expand replaces the placeholders in text with literals of the protobuf text format.
func (in *interpreter) expand(ctx context.Context, text string) string {
	return placeholder.ReplaceAllStringFunc(text, func(p string) string {
		switch name, path, isField := strings.Cut(p[1:], "."); {
		case p[0] == '@':
			return strconv.Quote(in.name(name))
		case isField:
			return lookUp(in.responses[name].ProtoReflect(), path)[0]
		case name == "long":
			return strconv.Quote(strings.Repeat("x", 4097))
		default:
			return fmt.Sprint(in.session(ctx, name).lease.GetSessionId())
		}
	})
}
