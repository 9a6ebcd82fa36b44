package server

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
	"coordd.dev/internal/server/protocol"
)

// A crowd is a large state.
type crowd struct {
	name                    string
	locks, holders, waiters int
	queues                  int  // the number of locks among which the waiters are divided
	unary                   bool // the sessions have no streams, and ten of them are one process
	cyclic                  bool // the waiters are the sessions that hold, and not others
}

func (c crowd) build(b *testing.B) (m *fullMachine, hottest core.Object) {
	m = newFullMachine(b)
	for i := range c.holders + c.waiters {
		who, err := proto.MarshalOptions{Deterministic: true}.Marshal(&coordv1.Who{
			Name: "billing", Metadata: map[string]string{"host": fmt.Sprintf("worker-%04d.example", i/10), "pid": fmt.Sprint(1000 + i/10)},
		})
		if err != nil {
			b.Fatal(err)
		}
		if c.unary {
			m.apply(&machine.Open{TTL: machine.MaxTTL, Metadata: string(who)})
		} else {
			m.apply(&machine.Attach{Instance: 1, Epoch: 1, TTL: machine.MaxTTL, Metadata: string(who)})
		}
	}
	random, names := rand.New(rand.NewPCG(1, 2)), make([]core.Object, c.locks)
	lock := func(session int, on core.Object) {
		on.Name = strings.Clone(on.Name) // as each call brings its own
		s, op := core.SessionID(1+session), machine.Op{
			Type: machine.OpWait, Wait: machine.Wait{Arms: []core.Arm{{On: on, N: 1}}, Commit: core.CommitAny},
		}
		if c.unary {
			m.apply(&machine.Call{Session: s, Request: fmt.Sprint(m.index), Op: op})
		} else {
			m.applyOp(s, op)
		}
	}
	for i := range names {
		names[i] = protocol.Object(core.Lock, fmt.Sprintf("tenant-%03d/job-%016x", random.IntN(1000), random.Uint64()))
		lock(i%c.holders, names[i])
	}
	for i := range c.waiters {
		if c.cyclic {
			lock(random.IntN(c.holders), names[i%c.queues])
		} else {
			lock(c.holders+i, names[i%c.queues])
		}
	}
	return m, names[0]
}

// BenchmarkOverview measures the queries of OverviewService on large states. Only View runs under the mutex
// of the replica. The figure cpu-ms/op includes the garbage collector, but not other processes.
func BenchmarkOverview(b *testing.B) {
	for _, c := range []crowd{
		{name: "one long queue", locks: 100_000, holders: 1_000, waiters: 10_000, queues: 1},
		{name: "10000 queues", locks: 100_000, holders: 1_000, waiters: 10_000, queues: 10_000},
		{name: "10000 queues in cycles", locks: 100_000, holders: 1_000, waiters: 10_000, queues: 10_000, cyclic: true},
		{name: "100000 sessions", locks: 100_000, holders: 90_000, waiters: 10_000, queues: 1, unary: true},
		{name: "a million locks", locks: 1_000_000, holders: 1_000, waiters: 10_000, queues: 1},
	} {
		b.Run(c.name, func(b *testing.B) {
			m, hottest := c.build(b)
			first, deep := machine.Page{Limit: pageDefault}, machine.Page{Offset: 90_000, Limit: pageDefault}
			search := func(s query.ObjectSearch) func(machine.View) {
				return func(v machine.View) { query.SearchObjects(v, &s) }
			}
			measure := func(name string, run func(machine.View)) { measureQuery(b, m, name, run) }
			measure("View", func(machine.View) {})
			measure("objects", search(query.ObjectSearch{Page: first}))
			measure("objects deep", search(query.ObjectSearch{Page: deep}))
			measure("objects contains", search(query.ObjectSearch{Page: first, Contains: query.NewSubstring("JOB-a1")}))
			measure("objects of session", search(query.ObjectSearch{Page: first, Session: 1}))
			measure("last waiters", func(v machine.View) { explainPage(v, hottest, machine.Page{Offset: 9_950, Limit: pageDefault}, nil) })
			measure("sessions deep", func(v machine.View) { query.SearchSessions(v, deep, nil) })
			measure("sessions contains", func(v machine.View) { query.SearchSessions(v, first, protocol.SessionMatcher("Worker-09")) })
			measure("contention", func(v machine.View) { contentionOf(query.FindContention(v, &query.Scope{}, 0, protocol.ProcessOf)) })
		})
	}
}

// BenchmarkOverviewOfQueues measures the two parts of a search among a million jobs: finding the first page, and
// reading the status of the queues on it.
func BenchmarkOverviewOfQueues(b *testing.B) {
	const jobs, jobsPerSession = 1_000_000, 50_000 // a session stores the result of each send
	for _, channels := range []int{1, 10_000} {
		b.Run(fmt.Sprint(channels, " channels"), func(b *testing.B) {
			m := newFullMachine(b)
			m.apply(&machine.SetChannelLimit{Size: 1 << 29})
			for i := range jobs {
				if i%jobsPerSession == 0 {
					m.apply(&machine.Attach{Instance: 1, Epoch: 1, TTL: machine.MaxTTL})
				}
				send := core.Arm{On: protocol.Object(core.Channel, fmt.Sprint("jobs/", i%channels)), Side: core.SideSend, N: 1, Limit: core.MaxCapacity, Value: "job"}
				m.applyOp(core.SessionID(1+i/jobsPerSession), machine.Op{Type: machine.OpWait, Wait: machine.Wait{Arms: []core.Arm{send}, Commit: core.CommitAny}})
			}
			search := &query.ObjectSearch{Page: machine.Page{Limit: pageDefault}, MinBacklogAge: minBacklogAge}
			found := query.SearchObjects(m.machine.View(0), search).Objects
			if n := found[len(found)-1].Properties.Held; n != int64(jobs/channels) {
				b.Fatalf("a channel has %d jobs", n)
			}
			measureQuery(b, m, "search", func(v machine.View) { query.SearchObjects(v, search) })
			measureQuery(b, m, "status", func(v machine.View) {
				for i := range found {
					v.Queue(found[i].On)
				}
			})
		})
	}
}

func measureQuery(b *testing.B, m *fullMachine, name string, run func(machine.View)) {
	b.Run(name, func(b *testing.B) {
		b.ReportAllocs()
		runtime.GC()
		before := cpuMillis(b)
		for b.Loop() {
			run(m.machine.View(0))
		}
		b.ReportMetric((cpuMillis(b)-before)/float64(b.N), "cpu-ms/op")
	})
}

// cpuMillis returns the processor time that the process has used.
func cpuMillis(tb testing.TB) float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		tb.Fatal(err)
	}
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e6
}
