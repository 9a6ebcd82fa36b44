package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Three processes of examples/python ignore answers and repeat their calls, while leaders are
// killed. The changes that the cluster reports show that every call took effect exactly once.
func TestPythonRetries(t *testing.T) {
	t.Parallel()
	const object, processes = "counted", 3
	interpreter := findPython(t)
	ctx := testContext(t)
	stubs := t.TempDir()
	if out, err := exec.CommandContext(ctx, "sh", "../../examples/python/stubs.sh", stubs).CombinedOutput(); err != nil {
		t.Fatalf("generate Python code: %v\n%s", err, out)
	}
	c := daemons.StartForTest(t, 3)
	changeSemaphore(ctx, t, c, "first") // a watch begins after a change, so it cannot report the first one

	var outputs [processes]testenv.Log
	var commands [processes]*exec.Cmd
	for i := range commands {
		cmd := exec.CommandContext(ctx, interpreter, "-u", "../../examples/python/hold.py",
			"--stubs", stubs, "--endpoints", c.Target(), "--name", object, "--who", fmt.Sprint("process ", i),
			"--ttl", "3600", "--wait", "3600", "--rounds", "0", "--unreliable", fmt.Sprint(i))
		cmd.Stdout, cmd.Stderr = &outputs[i], &outputs[i]
		testenv.Must(t, cmd.Start())
		commands[i] = cmd
	}
	awaitRounds := func() {
		const more = 4 // lines of each process
		for i := range outputs {
			rounds := func() int { return strings.Count(outputs[i].String(), "\nround ") }
			want := rounds() + more
			testenv.Eventually(t, func() error {
				if n := rounds(); n < want {
					return fmt.Errorf("process %d has printed %d lines of rounds, want %d:\n%s", i, n, want, outputs[i].String())
				}
				return nil
			})
		}
	}
	for range 2 {
		awaitRounds()
		killLeader(ctx, t, c)
	}
	awaitRounds()
	for _, cmd := range commands {
		testenv.Must(t, cmd.Process.Signal(syscall.SIGTERM))
	}
	var all pythonResults
	for i, cmd := range commands {
		if err := errors.Join(cmd.Wait(), all.add(outputs[i].String())); err != nil {
			t.Errorf("process %d: %v\n%s", i, err, outputs[i].String())
		}
	}
	for _, difference := range all.compare(readChanges(ctx, t, c), object) {
		t.Error(difference)
	}
	t.Logf("%d rounds", all.rounds)
}

// findPython returns an interpreter that has grpcio.
func findPython(t *testing.T) string {
	t.Helper()
	testenv.Needs(t, "protoc", "grpc_python_plugin")
	for _, name := range []string{"/usr/bin/python3", "python3"} {
		if exec.CommandContext(t.Context(), name, "-c", "import grpc, google.protobuf").Run() == nil {
			return name
		}
	}
	testenv.Missing(t, "examples/python needs grpc and google.protobuf: apt-get install python3-grpcio python3-protobuf")
	return ""
}

// changeSemaphore acquires a semaphore and returns the revision of that change.
func changeSemaphore(ctx context.Context, t *testing.T, c *daemons.Cluster, name string) (revision uint64) {
	t.Helper()
	caller := &unaryCaller{nodes: []*grpc.ClientConn{connectToLeader(ctx, t, c)}} // it forwards if another node leads
	request := &coordv1.AcquireRequest{RequestId: "1", Name: name, Count: 1, Limit: 1}
	testenv.Must(t, caller.retry(ctx, func(conn *grpc.ClientConn) error {
		opened, err := coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(testTimeout)})
		request.Lease = opened.GetLease()
		return err
	}))
	testenv.Must(t, caller.retry(ctx, func(conn *grpc.ClientConn) error {
		if _, err := coordv1.NewSemaphoreServiceClient(conn).Acquire(ctx, request); err != nil {
			return err
		}
		r, err := coordv1.NewInspectServiceClient(conn).DescribeObject(ctx,
			&coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: name})
		revision = r.GetDescription().GetRevision()
		return err
	}))
	return revision
}

func connectToLeader(ctx context.Context, t *testing.T, c *daemons.Cluster) *grpc.ClientConn {
	t.Helper()
	leader, err := c.Leader(ctx)
	testenv.Must(t, err)
	conn, err := grpc.NewClient(leader.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// readChanges returns all changes after the first one. None may be missing.
func readChanges(ctx context.Context, t *testing.T, c *daemons.Cluster) (changes []*coordv1.ObjectChange) {
	t.Helper()
	last := changeSemaphore(ctx, t, c, "last")
	ctx, cancel := context.WithCancel(ctx) // ends the watch
	defer cancel()
	watch, err := coordv1.NewInspectServiceClient(connectToLeader(ctx, t, c)).Watch(ctx, &coordv1.WatchRequest{After: proto.Uint64(1)})
	testenv.Must(t, err)
	for {
		r, err := watch.Recv()
		testenv.Must(t, err)
		if r.GetSkipped() != 0 {
			t.Fatalf("the watch has skipped %d changes", r.GetSkipped())
		}
		changes = append(changes, r.GetChanges()...)
		if r.GetRevision() >= last {
			return changes
		}
	}
}

// pythonResults are what the processes have printed: in each round, one of them locked, held
// permits of a semaphore, and was elected.
type pythonResults struct {
	rounds        int
	tokens, terms []uint64
}

var (
	lockedLine  = regexp.MustCompile(`(?m)^round \d+: locked \S+, token (\d+)$`)
	electedLine = regexp.MustCompile(`(?m)^round \d+: leads \S+, term (\d+)$`)
	lastLine    = regexp.MustCompile(`(?m)^(\d+) calls were (\d+) requests, (\d+) answers were thrown away$`)
)

// add adds the output of one process.
func (p *pythonResults) add(output string) error {
	rounds := len(lockedLine.FindAllString(output, -1))
	for line, numbers := range map[*regexp.Regexp]*[]uint64{lockedLine: &p.tokens, electedLine: &p.terms} {
		found := line.FindAllStringSubmatch(output, -1)
		if len(found) != rounds {
			return fmt.Errorf("there are %d lines like %v, want %d", len(found), line, rounds)
		}
		for _, f := range found {
			n, err := strconv.ParseUint(f[1], 10, 64)
			if err != nil {
				return fmt.Errorf("read line %q: %w", f[0], err)
			}
			*numbers = append(*numbers, n)
		}
	}
	last := lastLine.FindStringSubmatch(output)
	if last == nil || rounds == 0 {
		return errors.New("there is no last line, or no round")
	}
	calls, _ := strconv.Atoi(last[1])
	requests, _ := strconv.Atoi(last[2])
	if requests < 3*calls || last[3] != last[1] {
		return fmt.Errorf("the process did not repeat its calls: %s", last[0])
	}
	p.rounds += rounds
	return nil
}

// compare returns each difference between the results and the changes that the cluster reports.
func (p *pythonResults) compare(changes []*coordv1.ObjectChange, name string) (differences []string) {
	const (
		granted    = coordv1.ChangeType_CHANGE_TYPE_GRANTED
		ended      = coordv1.ChangeType_CHANGE_TYPE_ENDED
		proclaimed = coordv1.ChangeType_CHANGE_TYPE_PROCLAIMED
	)
	differ := func(format string, args ...any) { differences = append(differences, fmt.Sprintf(format, args...)) }
	for _, object := range []struct {
		kind     coordv1.Kind
		perRound map[coordv1.ChangeType]int
		tokens   []uint64 // nil if the kind has none
	}{
		{coordv1.Kind_KIND_LOCK, map[coordv1.ChangeType]int{granted: 1, ended: 1}, p.tokens},
		{coordv1.Kind_KIND_SEMAPHORE, map[coordv1.ChangeType]int{granted: 1, ended: 2}, nil}, // first one permit ends, then the rest
		{coordv1.Kind_KIND_ELECTION, map[coordv1.ChangeType]int{granted: 1, proclaimed: 1, ended: 1}, p.terms},
	} {
		types, permits := map[coordv1.ChangeType]int{granted: 0, ended: 0, proclaimed: 0}, int64(0)
		var tokens []uint64
		for _, c := range changes {
			if c.GetKind() != object.kind || c.GetName() != name {
				continue
			}
			types[c.GetType()]++
			switch c.GetType() {
			case granted:
				tokens = append(tokens, c.GetToken())
				permits += c.GetCount()
			case ended:
				permits -= c.GetCount()
			}
		}
		for _, typ := range slices.Sorted(maps.Keys(types)) {
			if want := object.perRound[typ] * p.rounds; types[typ] != want {
				differ("%v: there are %d changes %v, want %d", object.kind, types[typ], typ, want)
			}
		}
		if permits != 0 {
			differ("%v: %d permits are held at the end", object.kind, permits)
		}
		if object.tokens == nil {
			continue
		}
		if !slices.IsSorted(tokens) {
			differ("%v: the tokens do not rise: %v", object.kind, tokens)
		}
		if printed := slices.Sorted(slices.Values(object.tokens)); !slices.Equal(printed, tokens) {
			differ("%v: the processes had the tokens %v, the cluster granted %v", object.kind, printed, tokens)
		}
	}
	return differences
}

// compare finds every change that is missing or was made twice, and add finds output that proves
// nothing.
func TestPythonResults(t *testing.T) {
	const output = "session 1, renewed\nround 1: locked x, token 1\nround 1: leads x, term 2\n8 calls were 24 requests, 8 answers were thrown away\n"
	var results pythonResults
	testenv.Must(t, results.add(output))
	change := func(kind coordv1.Kind, typ coordv1.ChangeType, token uint64, count int64) *coordv1.ObjectChange {
		return &coordv1.ObjectChange{Kind: kind, Name: "x", Type: typ, Token: token, Count: count}
	}
	const (
		lock, semaphore, election = coordv1.Kind_KIND_LOCK, coordv1.Kind_KIND_SEMAPHORE, coordv1.Kind_KIND_ELECTION

		granted, ended, proclaimed = coordv1.ChangeType_CHANGE_TYPE_GRANTED, coordv1.ChangeType_CHANGE_TYPE_ENDED, coordv1.ChangeType_CHANGE_TYPE_PROCLAIMED
	)
	changes := []*coordv1.ObjectChange{
		change(lock, granted, 1, 1), change(lock, ended, 1, 1),
		change(semaphore, granted, 0, 3), change(semaphore, ended, 0, 1), change(semaphore, ended, 0, 2),
		change(election, granted, 2, 1), change(election, proclaimed, 2, 1), change(election, ended, 2, 1),
	}
	if differences := results.compare(changes, "x"); len(differences) != 0 {
		t.Errorf("there are differences between equal results: %v", differences)
	}
	for i := range changes {
		if len(results.compare(slices.Insert(slices.Clone(changes), i, changes[i]), "x")) == 0 {
			t.Errorf("compare does not notice that change %d was made twice", i)
		}
		if len(results.compare(slices.Delete(slices.Clone(changes), i, i+1), "x")) == 0 {
			t.Errorf("compare does not notice that change %d is missing", i)
		}
	}
	changes[0] = change(lock, granted, 7, 1)
	if len(results.compare(changes, "x")) == 0 {
		t.Error("compare does not notice a wrong token")
	}
	for name, output := range map[string]string{
		"calls that were not repeated": strings.Replace(output, "24 requests", "8 requests", 1),
		"no last line":                 output[:strings.Index(output, "8 calls")],
		"half a round":                 strings.Replace(output, "round 1: leads", "round 1: meets", 1),
	} {
		if new(pythonResults).add(output) == nil {
			t.Errorf("add accepts an output with %s", name)
		}
	}
}
