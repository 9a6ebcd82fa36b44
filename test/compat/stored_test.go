package compat

import (
	"encoding/json"
	"flag"
	"fmt"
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
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

var record = flag.String("record", "", "store data with the programs of a `commit`")

// recordings returns the commits whose data are below testdata.
func recordings(t *testing.T) (commits []string) {
	t.Helper()
	entries, err := os.ReadDir("testdata")
	testenv.Must(t, err)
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
		testenv.Must(t, err)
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

// expect compares the state with a recorded one, and returns the recorded
// sessions.
func (s state) expect(t *testing.T, file string) (first, second *coordv1.Lease) {
	t.Helper()
	var want map[string]json.RawMessage
	testenv.Must(t, json.Unmarshal(readFile(t, file), &want))
	first, second = new(coordv1.Lease), new(coordv1.Lease)
	for key, lease := range map[string]*coordv1.Lease{"first": first, "second": second} {
		if raw, ok := want[key]; ok {
			testenv.Must(t, protojson.Unmarshal(raw, lease))
			delete(want, key)
		}
	}
	got := s.fields(t)
	for key, raw := range want {
		var value any
		testenv.Must(t, json.Unmarshal(raw, &value))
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

// start starts a cluster of one node, which has a Redis port. If credentials is not nil, the node gets a
// credentials file with these contents, and the api authenticates as admin.
func start(t *testing.T, binary, data string, credentials []byte, flags ...string) (*daemons.Node, *api) {
	t.Helper()
	var file string
	if credentials != nil {
		file = filepath.Join(t.TempDir(), "credentials.json")
		writeFile(t, file, credentials)
		flags = slices.Concat(flags, []string{"--credentials-file", file})
	}
	c := daemons.NewForTest(t, binary, 1, flags...)
	testenv.Must(t, c.ListenRedis())
	n := c.Nodes()[0]
	n.Args[slices.Index(n.Args, "--data-dir")+1] = data
	testenv.Must(t, c.Start(t.Context()))
	a := dial(t, n.Client)
	a.credentialsFile = file
	return n, a.as(admin)
}

// engines are the flags with which a node stored each data directory.
var engines = map[string][]string{"raft": nil, "etcd": {"--engine", "etcd"}}

// TestStoredData opens the data directories of each recording. All objects must be there, and the
// sessions must be able to continue. It also restores the backup of each recording into a new
// cluster.
func TestStoredData(t *testing.T) {
	coordd, coordctl := present(t)
	for _, commit := range recordings(t) {
		dir, principals := filepath.Join("testdata", commit), recordedCredentials(t, commit)
		for engine, flags := range engines {
			t.Run(commit+"/"+engine, func(t *testing.T) {
				t.Parallel()
				data := t.TempDir()
				unpack(t, filepath.Join(dir, engine+".tar.gz"), data)
				n, a := start(t, coordd, data, principals, flags...)
				s := a.observe()
				first, second := s.expect(t, filepath.Join(dir, engine+".json"))
				if principals != nil {
					a.observeDetails(coordctl, n).expect(t, filepath.Join(dir, engine+".details.json"))
					a.wantOverQuota(first, admin, adminMaps) // the stored refusal, from before the quota was raised
					a.useTeams(n, false)
				}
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
				if s.hasVersion10() {
					a.useBatches()
					a.useWanted(coordctl, n, first)
				}
				if s.hasVersion11() {
					a.useVersion11(first)
				}
			})
		}
		t.Run(commit+"/backup", func(t *testing.T) {
			t.Parallel()
			n, a := start(t, coordd, t.TempDir(), principals)
			a.snapshot(coordctl, n, "restore", filepath.Join(dir, "backup"))
			s := a.observe()
			s.expect(t, filepath.Join(dir, "restored.json"))
			if principals != nil {
				a.observeDetails(coordctl, n).expect(t, filepath.Join(dir, "restored.details.json"))
				wantQuotasInBackup(t, filepath.Join(dir, "backup"))
				must(a, a.cluster.SkipRestoreWait, &coordv1.SkipRestoreWaitRequest{})
				a.useTeams(n, true)
			}
			if s.hasVersion10() {
				a.useBatches()
			}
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

// snapshot runs `coordctl snapshot save` or `coordctl snapshot restore` as the principal.
func (a *api) snapshot(coordctl string, n *daemons.Node, verb, file string) {
	a.t.Helper()
	args := []string{"--endpoints", n.Client, "--timeout", "1m", "snapshot", verb, file}
	if a.principal != "" {
		args = append(args, "--token-file", a.tokenFile())
	}
	run(a.t, "", coordctl, args...)
}

// snapshotEntries is the number of entries between the snapshots of a recorded node. It exceeds what fill
// writes before or after its snapshot, so the node takes exactly one.
const snapshotEntries = 300

// TestRecord is not a test. It adds a recording: see the package documentation.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("this adds a recording: see the package documentation")
	}
	dir := filepath.Join("testdata", *record)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatalf("recorded files must not be written again: %v", err)
	}
	coordd, coordctl := daemons.BuildRelease(t, *record)
	backup := filepath.Join(dir, "backup")
	for engine, flags := range engines {
		data := t.TempDir()
		n, a := start(t, coordd, data, credentials(adminMaps), append(flags, "--snapshot-entries", fmt.Sprint(snapshotEntries), "--snapshot-interval", "1s")...)
		first, second := a.fill(n, must(a, a.cluster.Status, &coordv1.StatusRequest{}).GetLatestMachineVersion())
		s := a.observe()
		s.First, s.Second = first, second
		writeJSON(t, filepath.Join(dir, engine+".json"), s.fields(t))
		writeJSON(t, filepath.Join(dir, engine+".details.json"), a.observeDetails(coordctl, n))
		if engine == "raft" {
			a.snapshot(coordctl, n, "save", backup)
		}
		if st := must(a, a.cluster.Status, &coordv1.StatusRequest{}); st.GetAppliedIndex() >= 2*snapshotEntries {
			t.Fatalf("a second snapshot may have replaced the log at entry %d: raise snapshotEntries", st.GetAppliedIndex())
		}
		testenv.Must(t, n.Kill()) // a graceful shutdown would cancel the waits of open connections
		pack(t, data, filepath.Join(dir, engine+".tar.gz"))
	}
	principals := credentials(raisedAdminMaps)
	writeFile(t, filepath.Join(dir, "credentials.json"), principals)
	n, a := start(t, coordd, t.TempDir(), principals)
	a.snapshot(coordctl, n, "restore", backup)
	writeJSON(t, filepath.Join(dir, "restored.json"), a.observe().fields(t))
	writeJSON(t, filepath.Join(dir, "restored.details.json"), a.observeDetails(coordctl, n))
}
