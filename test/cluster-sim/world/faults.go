package world

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"coordd.dev/test/cluster-sim/seeded"
	"coordd.dev/test/cluster-sim/trial"
)

// A fault is something that a step can do.
type fault struct {
	name   string
	weight int  // how often it is chosen, compared with the others
	slows  bool // calls may take any time while it lasts, so a check of progress ends it

	// cause causes the fault, mostly at one server. It returns the zero value if that is not possible now.
	cause func(w *world, s *step, at *server) effect
}

// An effect is a fault that was caused.
type effect struct {
	text string
	undo func() // nil if the fault does not last
}

// faults returns the faults of an engine. etcd uses real files, so its disk faults are left to jepsen-lite.
func faults(e trial.Engine) []fault {
	all := []fault{
		{"isolate", 3, false, (*world).isolate},
		{"depose", 2, false, (*world).depose},
		{"split", 2, false, (*world).split},
		{"one way", 2, false, (*world).cutOneWay},
		{"random links", 2, false, (*world).cutRandomLinks},
		{"refuse", 2, false, (*world).refuse},
		{"reset", 2, false, (*world).reset},
		{"slow network", 1, true, (*world).slowNetwork},
		{"kill", 3, false, (*world).kill},
		{"power failure", 2, false, (*world).failPower},
		{"restart", 1, false, (*world).restart},
		{"pause", 2, false, (*world).pauseNode},
		{"slow disk", 2, true, (*world).slowDisk},
		{"failing disk", 1, true, (*world).failDisk},
		{"snapshot", 3, false, (*world).takeSnapshot},
		{"transfer", 3, false, (*world).transfer},
		{"add member", 1, false, (*world).addMember},
		{"remove member", 1, false, (*world).removeMember},
		{"lose data", 1, false, (*world).loseData},
		{"move member", 1, false, (*world).moveMember},
		{"switch version", 1, false, (*world).switchVersion},
		{"cut client", 1, false, (*world).cutClient},
		{"pause client", 1, false, (*world).pauseClient},
		{"kill client", 1, false, (*world).replaceClient},
	}
	if e == trial.Raft {
		return all
	}
	return append(slices.DeleteFunc(all, func(f fault) bool { return strings.HasSuffix(f.name, " disk") }), etcdFaults(e)...)
}

// A link is the way of data from one host to another.
type link struct{ from, to string }

// between returns the links in both directions between a host and others.
func between(host string, others []string) (links []link) {
	for _, other := range others {
		if other != host {
			links = append(links, link{host, other}, link{other, host})
		}
	}
	return links
}

// cut cuts links, until undo is called for all faults that affect them.
func (w *world) cut(links []link) (undo func()) {
	for _, l := range links {
		w.network.Cut(l.from, l.to)
	}
	return w.markBroken(links)
}

func (w *world) markBroken(links []link) (undo func()) {
	for _, l := range links {
		w.broken[l]++
	}
	return func() {
		for _, l := range links {
			if w.broken[l]--; w.broken[l] == 0 {
				w.network.Mend(l.from, l.to)
			}
		}
	}
}

// everybody returns all hosts that run a node, an etcd member or a current client.
func (w *world) everybody() []string {
	hosts := append(slices.Concat(w.hosts, w.etcdHosts), w.operator.host)
	for _, c := range w.clients {
		hosts = append(hosts, c.host)
	}
	for _, p := range w.service.replicas {
		hosts = append(hosts, p.host)
	}
	for _, h := range w.fleet.holders {
		hosts = append(hosts, h.host)
	}
	for _, p := range w.workers {
		hosts = append(hosts, p.host)
	}
	return hosts
}

func (w *world) isolate(s *step, at *server) effect {
	if s.rand.IntN(2) == 0 {
		return effect{at.host + " is cut off from the other nodes", w.cut(between(at.host, w.hosts))}
	}
	return effect{at.host + " is cut off from all hosts", w.cut(between(at.host, w.everybody()))}
}

// depose cuts off the next node that writes entries, which is mostly the leader. No other step follows until the
// others have had time for an election, so the node returns with entries that they lack.
func (w *world) depose(s *step, _ *server) effect {
	at := w.pass(300*time.Millisecond, eventWrite)
	if at == nil {
		return effect{}
	}
	if !s.alone {
		s.alone, s.lasts = true, logUniform(s.rand, 500*time.Millisecond, time.Second)
	}
	return effect{at.host + " is cut off from the other nodes while it writes", w.cut(between(at.host, slices.Concat(w.hosts, w.etcdHosts)))}
}

func (w *world) split(s *step, at *server) effect {
	side, rest := []string{at.host}, []string(nil)
	for _, host := range w.everybody() {
		switch {
		case host == at.host || host == w.operator.host:
		case s.rand.IntN(3) == 0:
			side = append(side, host)
		default:
			rest = append(rest, host)
		}
	}
	var links []link
	for _, host := range side {
		links = append(links, between(host, rest)...)
	}
	return effect{fmt.Sprintf("%v are cut off from %v", side, rest), w.cut(links)}
}

func (w *world) cutOneWay(s *step, at *server) effect {
	sends, text := s.rand.IntN(2) == 0, " hears no other node"
	if !sends {
		text = " is heard by no other node"
	}
	links := slices.DeleteFunc(between(at.host, w.hosts), func(l link) bool { return sends == (l.from == at.host) })
	return effect{at.host + text, w.cut(links)}
}

// cutRandomLinks makes all other shapes, such as bridges and rings.
func (w *world) cutRandomLinks(s *step, at *server) effect {
	var links []link
	for a := at; len(links) == 0 || s.rand.IntN(2) == 0; a = oneOf(s.rand, w.servers...) {
		b := oneOf(s.rand, w.servers...)
		if len(w.servers) == 1 {
			return effect{}
		}
		both := between(a.host, []string{b.host})
		links = append(links, oneOf(s.rand, both, both, both[:len(both)/2], both[len(both)/2:])...)
	}
	return effect{fmt.Sprintf("the links %v are cut", links), w.cut(links)}
}

func (w *world) refuse(s *step, at *server) effect {
	others := w.hosts
	if s.rand.IntN(3) == 0 {
		others = []string{oneOf(s.rand, w.everybody()...)}
	}
	links := between(at.host, others)
	if len(links) == 0 || others[0] == w.operator.host {
		return effect{}
	}
	for _, l := range links {
		w.network.Refuse(l.from, l.to)
	}
	return effect{fmt.Sprintf("a firewall refuses connections between %s and %v", at.host, others), w.markBroken(links)}
}

func (w *world) reset(_ *step, at *server) effect {
	w.network.Reset(at.host)
	return effect{text: "the connections of " + at.host + " are reset"}
}

func (w *world) slowNetwork(s *step, at *server) effect {
	host, d := at.host, logUniform(s.rand, 10*time.Millisecond, 500*time.Millisecond)
	w.delay(host, d)
	return effect{fmt.Sprintf("data of %s take %s longer", host, short(d)), func() { w.delay(host, -d) }}
}

// keepDown keeps servers from starting a node until undo is called.
func keepDown(servers ...*server) (undo func()) {
	for _, s := range servers {
		s.down++
	}
	return func() {
		for _, s := range servers {
			s.down--
		}
	}
}

func (w *world) kill(s *step, at *server) effect {
	if at.process == nil {
		return effect{}
	}
	w.killNode(at, true, s.rand)
	return effect{at.host + " is killed", keepDown(at)}
}

func (w *world) failPower(s *step, at *server) effect {
	servers, text := []*server{at}, at.host+" loses its power"
	if s.rand.IntN(10) == 0 {
		servers, text = slices.Clone(w.servers), "all nodes lose their power"
	}
	var links []link
	for _, server := range servers {
		links = append(links, between(server.host, w.everybody())...)
	}
	mend, allow := w.cut(links), keepDown(servers...)
	for _, server := range servers {
		w.killNode(server, false, s.rand)
	}
	return effect{text, func() { mend(); allow() }}
}

func (w *world) restart(_ *step, at *server) effect {
	if at.process == nil {
		return effect{}
	}
	at.process.stopping = true
	at.process.terminate()
	return effect{at.host + " gets SIGTERM", keepDown(at)}
}

// pause stops the goroutines of a process. Without the overlay it can only cut the process off.
func (w *world) pause(p *process) effect {
	if !seeded.Enabled {
		return effect{p.host + " is cut off in place of a pause", w.cut(between(p.host, w.everybody()))}
	}
	synctest.Wait()
	p.pauses++
	p.goroutines.Pause()
	return effect{p.host + " is paused", func() {
		if p.pauses--; p.pauses == 0 && p.alive() {
			p.goroutines.Resume()
		}
	}}
}

func (w *world) pauseNode(_ *step, at *server) effect {
	if at.process == nil {
		return effect{}
	}
	at.process.wasPaused = true
	return w.pause(&at.process.process)
}

// slowDisk sometimes makes a disk so slow that its node stops.
func (w *world) slowDisk(s *step, at *server) effect {
	p, d := at.process, logUniform(s.rand, 20*time.Millisecond, 3*time.Second)
	if p == nil {
		return effect{}
	}
	p.badDisk = true
	p.diskDelay.Add(int64(d))
	return effect{fmt.Sprintf("writes of %s take %s longer", at.host, short(d)), func() { p.diskDelay.Add(-int64(d)) }}
}

func (w *world) failDisk(_ *step, at *server) effect {
	p := at.process
	if p == nil {
		return effect{}
	}
	p.badDisk = true
	p.diskFails.Store(true)
	return effect{"writes of " + at.host + " fail", func() { p.diskFails.Store(false) }}
}

// takeSnapshot lets one node take a snapshot, or all.
func (w *world) takeSnapshot(s *step, at *server) effect {
	var hosts []string
	for _, server := range oneOf(s.rand, []*server{at}, w.servers) {
		if p := server.process; p != nil && p.pauses == 0 && p.engine.Load() != nil {
			hosts = append(hosts, p.host)
			w.running.Go(func() {
				p.goroutines.Enter()
				ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
				defer cancel()
				_ = p.engine.Load().Snapshot(ctx) // it may fail for any of the faults
			})
		}
	}
	if len(hosts) == 0 {
		return effect{}
	}
	return effect{text: fmt.Sprintf("%v take snapshots", hosts)}
}

func (w *world) cutClient(s *step, _ *server) effect {
	if len(w.clients) == 0 {
		return effect{}
	}
	host := oneOf(s.rand, w.clients...).host
	return effect{host + " is cut off", w.cut(between(host, w.hosts))}
}

func (w *world) pauseClient(s *step, _ *server) effect {
	if len(w.clients) == 0 {
		return effect{}
	}
	return w.pause(&oneOf(s.rand, w.clients...).process)
}

func (w *world) replaceClient(s *step, _ *server) effect {
	if len(w.clients) == 0 {
		return effect{}
	}
	i := s.rand.IntN(len(w.clients))
	old := w.clients[i]
	synctest.Wait()
	w.must(old.history.Close())
	w.killProcess(&old.process)
	w.clients[i] = w.startClient(old.delegation, false)
	return effect{text: old.host + " is killed, and " + w.clients[i].host + " takes its place"}
}
