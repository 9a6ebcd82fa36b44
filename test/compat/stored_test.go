package compat

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/daemons"
)

var record = flag.String("record", "", "store data with the programs of a `commit`")

// recordings returns the commits whose data are below testdata.
func recordings(t *testing.T) (commits []string) {
	t.Helper()
	entries, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() {
			commits = append(commits, e.Name())
		}
	}
	if len(commits) == 0 {
		t.Fatal("there is no recording below testdata")
	}
	return commits
}

// A state has everything that a cluster reports about its objects.
type state struct {
	First, Second *coordv1.Lease // of the sessions that have holds and waiting calls; nil after a restore
	Objects       []*coordv1.Description
	Maps          map[string][]*coordv1.MapEntry
}

// observe reads all objects. It leaves out log indexes, revisions, times and slots, because these also
// change without a call. For the same reason it rounds tokens to whole numbers, and the time that is left of a delay
// to hours.
func (a *api) observe() state {
	s := state{Maps: map[string][]*coordv1.MapEntry{}}
	for _, o := range must(a, a.inspect.ListObjects, &coordv1.ListObjectsRequest{PageSize: 1000}).GetObjects() {
		d := must(a, a.inspect.DescribeObject, &coordv1.DescribeObjectRequest{Kind: o.GetKind(), Name: o.GetName()}).GetDescription()
		d.Index, d.Revision = 0, 0
		d.Tokens, d.DueIn = math.Round(d.GetTokens()), wholeHours(d.GetDueIn())
		for _, p := range slices.Concat(d.GetHolders(), d.GetWaiters()) {
			p.For, p.Renewed, p.Slots = nil, nil, nil
			p.Seq = 0 // nodes before version 8 of the machine did not report it
			p.Delayed = wholeHours(p.GetDelayed())
			if p.GetRedis() {
				p.SessionId = 0 // a restore gives each key a new session
			}
		}
		s.Objects = append(s.Objects, d)
		if o.GetKind() == coordv1.Kind_KIND_MAP {
			s.Maps[o.GetName()] = must(a, a.maps.Range, &coordv1.RangeRequest{Name: o.GetName()}).GetEntries()
			for _, e := range s.Maps[o.GetName()] {
				e.Revision = 0
			}
		}
	}
	return s
}

// wholeHours rounds a duration to hours, and keeps nil.
func wholeHours(d *durationpb.Duration) *durationpb.Duration {
	if d == nil {
		return nil
	}
	return durationpb.New(d.AsDuration().Round(time.Hour))
}

// fields returns the state as decoded JSON, because the text of protojson has random spaces.
func (s state) fields(t *testing.T) map[string]any {
	t.Helper()
	fields := map[string]any{}
	add := func(key string, m proto.Message) {
		text, err := protojson.Marshal(m)
		var value any
		if err == nil {
			err = json.Unmarshal(text, &value)
		}
		if err != nil {
			t.Fatal(err)
		}
		fields[key] = value
	}
	if s.First != nil {
		add("first", s.First)
		add("second", s.Second)
	}
	for _, d := range s.Objects {
		add(d.GetKind().String()+" "+d.GetName(), d)
	}
	for name, entries := range s.Maps {
		for i, e := range entries {
			add(fmt.Sprintf("%s %d", name, i), e)
		}
	}
	return fields
}

func (s state) write(t *testing.T, file string) {
	t.Helper()
	text, err := json.MarshalIndent(s.fields(t), "", "\t")
	if err == nil {
		err = os.WriteFile(file, append(text, '\n'), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// expect compares the state with a recorded one, and returns the recorded
// sessions.
func (s state) expect(t *testing.T, file string) (first, second *coordv1.Lease) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var want map[string]json.RawMessage
	if err := json.Unmarshal(text, &want); err != nil {
		t.Fatal(err)
	}
	first, second = new(coordv1.Lease), new(coordv1.Lease)
	for key, lease := range map[string]*coordv1.Lease{"first": first, "second": second} {
		if raw, ok := want[key]; ok {
			if err := protojson.Unmarshal(raw, lease); err != nil {
				t.Fatal(err)
			}
			delete(want, key)
		}
	}
	got := s.fields(t)
	for key, raw := range want {
		var value any
		if err := json.Unmarshal(raw, &value); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(value, got[key]); diff != "" {
			t.Errorf("%s differs (-recorded +now):\n%s", key, diff)
		}
	}
	for key := range got {
		if _, ok := want[key]; !ok {
			t.Errorf("%s exists, but the recording does not have it", key)
		}
	}
	return first, second
}

// start starts a cluster of one node, which has a Redis port.
func start(t *testing.T, binary, data string, flags ...string) (*daemons.Node, *api) {
	t.Helper()
	c, err := daemons.New(binary, t.TempDir(), 1, flags...)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.ListenRedis(); err != nil {
		t.Fatal(err)
	}
	n := c.Nodes()[0]
	n.Args[slices.Index(n.Args, "--data-dir")+1] = data
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			log, _ := os.ReadFile(n.LogFile)
			t.Logf("%s", log[max(0, len(log)-8<<10):])
		}
	})
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n, dial(t, n.Client)
}

// engines are the flags with which a node stored each data directory.
var engines = map[string][]string{"raft": nil, "etcd": {"--engine", "etcd"}}

// TestStoredData opens the data directories of each recording. All objects must be there, and the
// sessions must be able to continue. It also restores the backup of each recording into a new
// cluster.
func TestStoredData(t *testing.T) {
	coordd, coordctl := present(t)
	for _, commit := range recordings(t) {
		for engine, flags := range engines {
			t.Run(commit+"/"+engine, func(t *testing.T) {
				t.Parallel()
				data := t.TempDir()
				unpack(t, filepath.Join("testdata", commit, engine+".tar.gz"), data)
				n, a := start(t, coordd, data, flags...)
				s := a.observe()
				first, second := s.expect(t, filepath.Join("testdata", commit, engine+".json"))
				a.useSessions(first, second)
				if s.hasJobs() {
					a.useJobs(first, second)
				}
				if s.hasKeys() {
					a.useKeys(n)
				}
				if s.hasRevoked() {
					a.useRevoked(second)
				}
			})
		}
		t.Run(commit+"/backup", func(t *testing.T) {
			t.Parallel()
			n, a := start(t, coordd, t.TempDir())
			restore(t, coordctl, n, filepath.Join("testdata", commit, "backup"))
			a.observe().expect(t, filepath.Join("testdata", commit, "restored.json"))
		})
	}
}

// useSessions uses the holds and waiting calls of the recorded sessions.
func (a *api) useSessions(first, second *coordv1.Lease) {
	a.t.Helper()
	held := must(a, a.locks.Lock, &coordv1.LockRequest{Lease: first, RequestId: "held", Names: []string{"held"}}).GetToken()
	must(a, a.locks.Unlock, &coordv1.UnlockRequest{Lease: first, RequestId: "held"})
	next := must(a, a.locks.Lock, &coordv1.LockRequest{Lease: second, RequestId: "next", Names: []string{"held"}}).GetToken()
	if held == 0 || next <= held {
		a.t.Errorf("token %d comes after %d", next, held)
	}
	slots := must(a, a.semaphores.Acquire, &coordv1.AcquireRequest{Lease: first, RequestId: "permits", Name: "permits"}).GetSlots()
	if !slices.Equal(slots, []int64{0, 1}) {
		a.t.Errorf("the stored hold of two permits has the slots %v, want 0 and 1", slots)
	}
	must(a, a.channels.Acknowledge, &coordv1.AcknowledgeRequest{Lease: second, Delivery: "unacknowledged", RequestId: "done"})
	for _, want := range []string{"job3", "job0", "job2"} {
		got := must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: second, RequestId: want, Name: "jobs", Try: true})
		if string(got.GetElement()) != want {
			a.t.Errorf("received %q, want %q", got.GetElement(), want)
		}
	}
	hello := must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: second, RequestId: "hello", Name: "rendezvous", Try: true})
	if string(hello.GetElement()) != "hello" {
		a.t.Errorf("received %q from the waiting sender, want hello", hello.GetElement())
	}
}

func restore(t *testing.T, coordctl string, n *daemons.Node, file string) {
	t.Helper()
	run(t, "", coordctl, "--endpoints", n.Client, "--timeout", "1m", "snapshot", "restore", file)
}

// TestRecord is not a test. It adds a recording: see the package documentation.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("this adds a recording: see the package documentation")
	}
	dir := filepath.Join("testdata", *record)
	if err := os.Mkdir(dir, 0o755); err != nil { //nolint:gosec // it is committed
		t.Fatalf("recorded files must not be written again: %v", err)
	}
	coordd, coordctl := programs(t, *record)
	backup := filepath.Join(dir, "backup")
	for engine, flags := range engines {
		data := t.TempDir()
		n, a := start(t, coordd, data, append(flags, "--snapshot-entries", "10", "--snapshot-interval", "1s")...)
		first, second := a.fill(n)
		s := a.observe()
		s.First, s.Second = first, second
		s.write(t, filepath.Join(dir, engine+".json"))
		if engine == "raft" {
			run(t, "", coordctl, "--endpoints", n.Client, "snapshot", "save", backup)
		}
		if err := n.Kill(); err != nil { // an orderly end would cancel the waits of open connections
			t.Fatal(err)
		}
		pack(t, data, filepath.Join(dir, engine+".tar.gz"))
	}
	n, a := start(t, coordd, t.TempDir())
	restore(t, coordctl, n, backup)
	a.observe().write(t, filepath.Join(dir, "restored.json"))
}

// pack writes the files below dir into an archive.
func pack(t *testing.T, dir, file string) {
	t.Helper()
	out, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	zipped, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	archive := tar.NewWriter(zipped)
	if err := errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), zipped.Close(), out.Close()); err != nil {
		t.Fatal(err)
	}
}

// unpack writes the files of an archive below dir. Long runs of zeros, which the files of a log
// end with, become holes.
func unpack(t *testing.T, file, dir string) {
	t.Helper()
	in, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	zipped, err := gzip.NewReader(in)
	if err != nil {
		t.Fatal(err)
	}
	archive := tar.NewReader(zipped)
	for {
		head, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(dir, filepath.FromSlash(head.Name)) //nolint:gosec // the archive is this package's own
		if head.FileInfo().IsDir() {
			err = os.MkdirAll(to, 0o700)
		} else {
			err = errors.Join(os.MkdirAll(filepath.Dir(to), 0o700), writeSparse(to, archive, head.Size))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func writeSparse(file string, from io.Reader, size int64) error {
	out, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	buf := make([]byte, 64<<10)
	for at := int64(0); at < size; {
		n, err := io.ReadFull(from, buf[:min(int64(len(buf)), size-at)])
		if err != nil {
			return err
		}
		for _, b := range buf[:n] {
			if b != 0 {
				if _, err := out.WriteAt(buf[:n], at); err != nil {
					return err
				}
				break
			}
		}
		at += int64(n)
	}
	return out.Truncate(size)
}
