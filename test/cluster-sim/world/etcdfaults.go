//go:build !noetcd

package world

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/test/cluster-sim/trial"
)

// etcdFaults returns the faults that only an etcd engine has. An embedded member also shares all faults of its node.
func etcdFaults(e trial.Engine) []fault {
	if e == trial.EmbeddedEtcd {
		return []fault{
			{"large message", 1, false, (*world).sendLargeMessage},
			{"compact etcd", 2, false, (*world).compactEmbedded},
			{"move etcd leader", 2, false, (*world).moveEmbeddedLeader},
		}
	}
	return []fault{
		{"large message", 1, false, (*world).sendLargeMessage},
		{"compact etcd", 2, false, atMember((*externalEtcd).compact)},
		{"move etcd leader", 2, false, atMember((*externalEtcd).transfer)},
		{"kill etcd member", 2, false, atMember((*externalEtcd).killMember)},
		{"pause etcd member", 2, false, atMember((*externalEtcd).pauseMember)},
		{"partition etcd member", 3, false, atMember((*externalEtcd).partitionMember)},
		{"replace etcd member", 1, false, atMember((*externalEtcd).replaceMember)},
		{"etcd outage", 1, false, atMember((*externalEtcd).outage)},
		{"cut from etcd", 3, false, (*world).cutFromEtcd},
		{"reach only etcd", 2, false, (*world).reachOnlyEtcd},
	}
}

// atMember adapts a fault that affects a member of the external etcd instead of a node.
func atMember(cause func(*externalEtcd, *step, *etcdMember) effect) func(*world, *step, *server) effect {
	return func(w *world, s *step, _ *server) effect {
		e := w.engine.(*externalEtcd)
		if leader := e.leader(); s.leader && leader != nil {
			return cause(e, s, leader)
		}
		return cause(e, s, oneOf(s.rand, e.members...))
	}
}

// inProcess starts an operation on a goroutine of p. It may fail because of other faults.
func (w *world) inProcess(p *process, text string, do func(context.Context) error) effect {
	if p.pauses > 0 {
		return effect{}
	}
	w.running.Go(func() {
		p.goroutines.Enter()
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		w.notef(p.host, "%s: %v", text, do(ctx))
	})
	return effect{text: text}
}

// atEmbedded starts an operation on a node's etcd member, without the knowledge of the node's engine.
func (w *world) atEmbedded(at *server, text string, do func(context.Context, etcdlog.Config) error) effect {
	if at == nil {
		return effect{}
	}
	cfg, ok := w.engine.(*embeddedEtcd).configs.Load(at.process)
	if !ok || at.process.stopping {
		return effect{}
	}
	return w.inProcess(&at.process.process, text, func(ctx context.Context) error { return do(ctx, cfg.(etcdlog.Config)) })
}

func (w *world) compactEmbedded(_ *step, at *server) effect {
	return w.atEmbedded(at, "compact etcd", func(ctx context.Context, cfg etcdlog.Config) error {
		res, err := cfg.Client.Get(ctx, "any")
		if err == nil {
			_, err = cfg.Client.Compact(ctx, res.Header.Revision)
		}
		return err
	})
}

func (w *world) moveEmbeddedLeader(s *step, _ *server) effect {
	from, to := w.leader(), oneOf(s.rand, w.servers...)
	if from == to {
		return effect{}
	}
	id := readIdentity(to.dir).ID
	return w.atEmbedded(from, "transfer etcd's leadership to "+to.host, func(ctx context.Context, cfg etcdlog.Config) error {
		return cfg.Embedded.Transfer(ctx, id)
	})
}

func (e *externalEtcd) compact(_ *step, m *etcdMember) effect {
	return e.administer(m, "compact etcd", func(ctx context.Context, s *etcdserver.EtcdServer) error {
		_, err := s.Compact(ctx, &etcdserverpb.CompactionRequest{Revision: s.KV().Rev()})
		return err
	})
}

func (e *externalEtcd) transfer(s *step, _ *etcdMember) effect {
	return e.moveLeader(oneOf(s.rand, e.members...))
}

func (e *externalEtcd) killMember(s *step, m *etcdMember) effect {
	if m.process == nil {
		return effect{}
	}
	s.maybeSustain()
	return e.takeDown(s, m.host, m)
}

// takeDown kills members, with or without notice to their peers.
func (e *externalEtcd) takeDown(s *step, name string, members ...*etcdMember) effect {
	power, text := s.rand.IntN(4) != 0, " is killed"
	var links []link
	for _, m := range members {
		m.down++
		if e.kill(m, power); !power {
			links, text = append(links, between(m.host, e.w.everybody())...), " loses its power"
		}
	}
	heal := e.w.cut(links)
	return effect{name + text, func() {
		heal()
		for _, m := range members {
			m.down--
		}
	}}
}

func (e *externalEtcd) pauseMember(s *step, m *etcdMember) effect {
	if m.process == nil {
		return effect{}
	}
	s.maybeSustain()
	return e.w.pause(&m.process.process)
}

func (e *externalEtcd) partitionMember(s *step, m *etcdMember) effect {
	w := e.w
	others := oneOf(s.rand, w.etcdHosts, w.etcdHosts, w.hosts, slices.Concat(w.etcdHosts, w.hosts), []string{oneOf(s.rand, w.etcdHosts...)})
	links := between(m.host, others)
	if len(links) == 0 {
		return effect{}
	}
	s.maybeSustain()
	return effect{fmt.Sprintf("%s is partitioned from %v", m.host, others), w.cut(links)}
}

func (e *externalEtcd) replaceMember(_ *step, m *etcdMember) effect {
	if e.replacing != nil || !e.w.isFormed() {
		return effect{}
	}
	e.replacing, e.oldID = m, m.in(e.membership.configurations()[0]).ID
	return effect{text: m.host + " is to be replaced"}
}

// outage takes all of etcd down for long enough that an unbounded backoff would delay the recovery.
func (e *externalEtcd) outage(s *step, _ *etcdMember) effect {
	if !e.w.isDue(s) {
		return effect{}
	}
	s.lasts, s.alone, s.check = logUniform(s.rand, 40*time.Second, 200*time.Second), true, true
	return e.takeDown(s, "all of etcd", e.members...)
}

func (w *world) cutFromEtcd(s *step, at *server) effect {
	s.maybeSustain()
	others := oneOf(s.rand, w.etcdHosts, w.etcdHosts, []string{oneOf(s.rand, w.etcdHosts...)})
	return effect{fmt.Sprintf("%s is partitioned from %v", at.host, others), w.cut(between(at.host, others))}
}

func (w *world) reachOnlyEtcd(s *step, at *server) effect {
	s.maybeSustain()
	others := slices.DeleteFunc(w.everybody(), func(host string) bool { return slices.Contains(w.etcdHosts, host) })
	return effect{at.host + " reaches only etcd", w.cut(between(at.host, others))}
}

// maybeSustain sometimes makes a fault outlast etcd's timeouts and leases, so that progress is checked in the steady state.
func (s *step) maybeSustain() {
	if !s.alone && s.rand.IntN(16) == 0 {
		s.checkAfter = logUniform(s.rand, time.Second, 15*time.Second)
		s.lasts, s.check = s.lasts+s.checkAfter, true
	}
}

// isDue limits an expensive fault to one random step of a run.
func (w *world) isDue(s *step) bool {
	w.record.mu.Lock()
	defer w.record.mu.Unlock()
	return w.reached["fault: "+s.fault.name] == 0 && s.rand.IntN(4) == 0
}

// sendLargeMessage sends a stream message that is within coordd's limit of 2 MiB, but exceeds etcd's request limit of
// 1.5 MiB. Its ops store nothing.
func (w *world) sendLargeMessage(s *step, _ *server) effect {
	if !w.isDue(s) {
		return effect{}
	}
	attach := &coordv1.Attach{Secret: make([]byte, 16), Instance: 1, Epoch: 1, Ttl: durationpb.New(10 * time.Second)}
	op := &coordv1.MapOp{Name: "probe/large", Verb: coordv1.MapVerb_MAP_VERB_COMPARE_AND_SWAP, Key: []byte("absent"), Value: make([]byte, 64<<10)}
	var ops coordv1.Ops
	for i := range 25 + s.rand.Uint64N(6) {
		ops.Ops = append(ops.Ops, &coordv1.Op{Seq: i + 1, Op: &coordv1.Op_MapOp{MapOp: op}})
	}
	s.checkAfter, s.check = 500*time.Millisecond, true
	return w.operate("send a large message", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		stream, err := coordv1.NewSessionServiceClient(conn).Attach(ctx)
		if err != nil {
			return err
		}
		// If a send fails, Recv returns the cause.
		_ = stream.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: attach}})
		_ = stream.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: &ops}})
		for answered := 0; answered < len(ops.Ops); {
			res, err := stream.Recv()
			if err != nil {
				return err
			}
			answered += len(res.GetOutcomes().GetOutcomes())
		}
		w.reach(largeMessageAnswered)
		return nil
	})
}
