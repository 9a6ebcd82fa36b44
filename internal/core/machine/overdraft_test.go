package machine_test

import (
	"fmt"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// These tests cover the overdraft that lets jobs send their results at the channel_bytes limits, and wait at the
// limits on waits (rule Q7).

const channelQuota = 100_000

// A pipeline is a session of teamA that acts as both producer and worker.
type pipeline struct {
	*harness
	session core.SessionID
}

func newPipeline(t *testing.T, version uint64, limited quota.Client) pipeline {
	r, a, _ := newTeamsAt(t, version)
	r.setLimit(teamA, quota.ChannelBytes, quota.ChannelBytes.Max())
	r.setLimit(limited, quota.ChannelBytes, channelQuota)
	return pipeline{r, a}
}

// send reports whether an element was accepted. It also checks that the leader would have proposed it.
func (p pipeline) send(to string, size int) bool {
	p.tb.Helper()
	op := chanOp(sendArm(to, strings.Repeat("v", size), core.DefaultCapacity))
	forecast := p.machine.Forecast(p.session, "", &op)
	sent := p.code(p.session, op) == core.Done
	if sent && forecast.OverQuota {
		p.tb.Fatalf("the forecast rejects a valid send to %s", to)
	}
	return sent
}

// fill sends to the channels in turn until all of them reject an element.
func (p pipeline) fill(channels []string, size int) (jobs []string) {
	for before := -1; before < len(jobs); {
		before = len(jobs)
		for _, name := range channels {
			if p.send(name, size) {
				jobs = append(jobs, name)
			}
		}
	}
	return jobs
}

func (p pipeline) take(from string) core.Seq {
	return p.frame(p.session, chanOp(ackArm(from, core.DefaultCapacity)))[0].Seq
}

func numberedChannels(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("in/", i))
	}
	return names
}

// A producer that shares the workers' principal refills the inputs whenever it can, even during a job.
func TestPipelineDrainsAtItsQuota(t *testing.T) {
	for _, limited := range []quota.Client{teamA, quota.Cluster} {
		for _, c := range []struct{ inputs, job, result int }{{1, 1_000, 1_000}, {1, 20_000, 20_000}, {1, 1_000, core.MaxElement}, {30, 500, 2_000}} {
			t.Run(fmt.Sprint(limited, c), func(t *testing.T) {
				p, inputs := newPipeline(t, machine.Version, limited), numberedChannels(c.inputs)
				for i, from := range p.fill(inputs, c.job) {
					job := p.take(from)
					p.fill(inputs, c.job)
					if !p.send("out", c.result) {
						t.Fatalf("job %d cannot send its result", i)
					}
					p.frame(p.session, ackOp(job), ackOp(p.take("out")))
				}
				p.check()
			})
		}
	}
}

func TestOverdraftIsBounded(t *testing.T) {
	const size = 100
	for limited, bound := range map[quota.Client]int64{teamA: channelQuota * 110 / 100, quota.Cluster: channelQuota * 95 / 100} {
		p := newPipeline(t, machine.Version, limited)
		p.fill([]string{"in"}, size)
		p.take("in")
		if p.send("in", size) {
			t.Errorf("limit of %s: a channel with a backlog has grown", limited)
		}
		p.fill(numberedChannels(200), size)
		if used := p.machine.Ledger().Usage(teamA, quota.ChannelBytes).Used; used <= bound || used > bound+size+channel.Overhead {
			t.Errorf("limit of %s: the client has %d bytes, want at most one element more than %d", limited, used, bound)
		}
	}
}

func TestOverdraftRequiresAJobAndVersion11(t *testing.T) {
	for version, want := range map[uint64]bool{10: false, 11: true} {
		p := newPipeline(t, version, teamA)
		p.fill([]string{"in"}, 1_000)
		if p.send("out", 1_000) {
			t.Errorf("version %d: a client without a job has exceeded its quota", version)
		}
		p.take("in")
		if got := p.send("out", 1_000); got != want {
			t.Errorf("version %d: the job's send is accepted: %v, want %v", version, got, want)
		}
	}
}

// Idle workers fill the quota of waits. Each running job may still wait once, but not for another job.
func TestJobsMayWaitBeyondTheQuota(t *testing.T) {
	const jobs = 2
	for limited, idle := range map[quota.Client]int64{teamA: 20, quota.Cluster: 18} { // a tenth of the cluster's limit is reserved
		r, a, b := newTeams(t)
		r.setLimit(teamA, quota.Waits, quota.Waits.Max())
		r.setLimit(limited, quota.Waits, 20)
		r.frame(b, lockOp("x"))
		r.frame(a, opOf(t, "sendall q/9 v w"), opOf(t, "recvack q"), opOf(t, "recvack q"))
		for range idle {
			r.frame(a, opOf(t, "recvack q"))
		}
		for _, text := range []string{"recvack q", "recvack q fresh", "any lock x | recvack q"} {
			r.wantCode(a, opOf(t, text), core.Limit)
		}
		for range jobs {
			r.frame(a, lockOp("x"))
		}
		r.wantUsed(teamA, quota.Waits, idle+jobs)
		r.wantCode(a, lockOp("x"), core.Limit)

		r.frame(a, ackOp(2), ackOp(3), endOp(r.last[a]-1), endOp(r.last[a]-2))
		r.wantUsed(teamA, quota.Waits, idle)
		r.wantCode(a, lockOp("x"), core.Limit)
		r.check()
	}
}

func TestJobsOfOtherClientsGiveNoOverdraft(t *testing.T) {
	r, a, b := newTeams(t)
	r.setLimit(teamA, quota.Waits, 1)
	r.frame(b, lockOp("x"), opOf(t, "send q/1 v"), opOf(t, "recvack q"))
	r.frame(a, opOf(t, "recvack q"))
	r.wantCode(a, lockOp("x"), core.Limit)
}
