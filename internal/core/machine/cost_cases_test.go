package machine_test

import (
	"fmt"
	"slices"
	"strings"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// These are the costliest commands that are known, each with the state in which it costs most. The tests in
// cost_test.go count their work, and BenchmarkCostliest takes their time.

// countedCases are all that keep within the work that cost_test.go allows, except those that free or wake many things.
func countedCases() []costlyCase {
	return slices.Concat(searchCases(), queueCases(), armCases(), markCases(), readCases(), []costlyCase{largeLettersCase()})
}

func searchCases() []costlyCase {
	return []costlyCase{
		{"end a tenant's session", func(b *builder, n int) load {
			_, worker := b.tenants(min(n, 20_000))
			return commandLoad(&machine.Revoke{Session: worker, Now: true}, 1)
		}},
		{"new tenants", func(b *builder, n int) load {
			b.tenants(n)
			return newTenants(b.session())
		}},
		{"new tenants in a tangle", func(b *builder, n int) load {
			holders, _ := b.tenants(n)
			b.tangle(holders)
			return newTenants(b.session())
		}},
		{"cancel waits in a tangle", func(b *builder, n int) load {
			holders, worker := b.tenants(n)
			b.tangle(holders)
			return load{session: worker, op: func(i int, _ core.Seq) machine.Op { return endOp(core.Seq(i + 1)) }, most: n / 20}
		}},
		{"lower a limit in a tangle", func(b *builder, n int) load {
			holders, _ := b.tenants(min(n, 4_000)) // a longer queue is not searched
			b.tangle(holders)
			return load{session: b.session(), op: func(i int, _ core.Seq) machine.Op { return resizeTo(object(core.Semaphore, "jobs"), 100-i%2) }}
		}},
		{"name large holds", func(b *builder, n int) load {
			s, holds := b.session(), make([]core.Seq, 8)
			for h := range holds {
				holds[h] = b.do(s, wide(core.CommitAll, n, func(i int) machine.Op { return lockOp(numbered(fmt.Sprint("held", h), i)) }))
			}
			b.times(1, lockOp("lock"))
			return beginAndEnd(s, withLineage(lockOp("lock"), s, holds...))
		}},
	}
}

func queueCases() []costlyCase {
	return []costlyCase{
		{"resize", func(b *builder, n int) load {
			b.tenants(n)
			return load{session: b.session(), op: func(i int, _ core.Seq) machine.Op { return resizeTo(object(core.Semaphore, "jobs"), 100-i%2) }}
		}},
		{"set a limiter", func(b *builder, n int) load {
			b.times(n, tokenOp("rate"))
			return repeat(b.session(), machine.Op{Type: machine.OpLimiter, On: object(core.Limiter, "rate"), LimiterOp: &machine.LimiterOp{
				Verb: machine.LimiterSet, Burst: core.AnyCapacity, NewBurst: new(int64(2)),
			}})
		}},
		{"transfer", func(b *builder, n int) load {
			s := b.session()
			lead := b.do(s, waitOn(core.Arm{On: object(core.Election, "leader"), N: 1}))
			return repeat(s, machine.Op{Type: machine.OpTransfer, Target: lead, NewLeader: b.times(min(n, callsPerSession), recvAny("queue"))})
		}},
		{"set policies", func(b *builder, n int) load {
			b.times(n, recvAny("queue"))
			s := b.session()
			b.do(s, deadLettersTo("queue", "first"))
			return load{session: s, op: func(_ int, seq core.Seq) machine.Op { return deadLettersTo("queue", fmt.Sprint("dead", seq)) }}
		}},
		{"create channels for waiting selects", func(b *builder, n int) load {
			recv := func(i int) machine.Op {
				op := recvAny(numbered("late", i))
				op.Wait.Arms[0].Ack = true
				return op
			}
			b.times(min(n/8, 900), wide(core.CommitAny, n/8, recv))
			return load{session: b.session(), most: min(n, core.MaxArms), op: func(i int, _ core.Seq) machine.Op {
				op := recv(i)
				op.Wait.Arms[0].Limit = 1
				return op
			}}
		}},
		{"dead letters of another codec", func(b *builder, n int) load {
			return b.setAside(min(n, 30_000), "", func(s core.SessionID, dead core.Object) {
				send := sendTo(dead.Name, "")
				send.Wait.Arms[0].Codec = "other"
				b.do(s, machine.Op{Type: machine.OpDelete, On: dead}, send)
			})
		}},
		{"redrive", func(b *builder, n int) load {
			b.times(min(n, core.DefaultCapacity), sendTo("foreign", ""))
			s := b.session()
			b.do(s, deadLettersTo("work", "foreign"))
			return repeat(s, machine.Op{Type: machine.OpRedrive, On: channel.Named("work"), Value: "foreign", N: 1})
		}},
	}
}

// largeLettersCase stays out of mixed states, because it takes 64 MiB.
func largeLettersCase() costlyCase {
	return costlyCase{"dead letters that are too large", func(b *builder, n int) load {
		return b.setAside(min(n/4, 10_000), strings.Repeat("v", core.MaxElement), b.fillBytes)
	}}
}

func permitOfPart(i int) machine.Op { return permitsOp(numbered("part", i), 1, 1) }

func armCases() []costlyCase {
	return []costlyCase{
		{"locks", func(b *builder, _ int) load {
			return load{session: b.session(), op: func(_ int, seq core.Seq) machine.Op { return lockOp(fmt.Sprint(seq)) }}
		}},
		{"large LockAlls", func(b *builder, n int) load { return beginAndEnd(b.session(), wide(core.CommitAll, n, permitOfPart)) }},
		{"select one limiter many times", func(b *builder, n int) load {
			b.times(1, tokenOp("same"))
			return beginAndEnd(b.session(), wide(core.CommitAny, n, func(int) machine.Op { return tokenOp("same") }))
		}},
		{"select both sides of a channel", func(b *builder, n int) load {
			return beginAndEnd(b.session(), wide(core.CommitAny, n, func(i int) machine.Op {
				return waitOn(core.Arm{On: channel.Named("meet"), Side: core.SideSend + core.Side(i%2), N: 1})
			}))
		}},
		{"take scattered slots", func(b *builder, n int) load {
			op := b.scatter(min(n, core.MaxSlots))
			return beginAndEnd(b.session(), op)
		}},
		{"release scattered slots", func(b *builder, n int) load {
			op, s := b.scatter(min(n, core.MaxSlots)), b.session()
			l := repeat(s, releaseOp(b.do(s, op), 1))
			l.most = int(op.Wait.Arms[0].N) / 3
			return l
		}},
	}
}

// markCases make the machine try a waiter with many arms again and again.
func markCases() []costlyCase {
	lock := func(i int) machine.Op { return lockOp(numbered("piece", i)) }
	return []costlyCase{
		{"mark a large select", func(b *builder, n int) load {
			b.many(min(n, core.MaxArms), permitOfPart)
			b.times(1, wide(core.CommitAny, n, permitOfPart))
			return repeat(b.session(), resizeTo(permitOfPart(0).Wait.Arms[0].On, 1))
		}},
		{"mark a select of one semaphore", func(b *builder, n int) load {
			b.times(1, permitsOp("same", core.MaxArms, core.MaxArms))
			b.times(1, wide(core.CommitAny, n, func(i int) machine.Op { return permitsOp("same", int64(core.MaxArms-i), core.MaxArms) }))
			return repeat(b.session(), resizeTo(object(core.Semaphore, "same"), core.MaxArms))
		}},
		{"mark a large LockAll", func(b *builder, n int) load {
			b.times(1, permitOfPart(min(n, core.MaxArms)/2))
			b.times(1, wide(core.CommitAll, n, permitOfPart))
			return repeat(b.session(), resizeTo(permitOfPart(0).Wait.Arms[0].On, 1))
		}},
		{"overtake a large LockAll in turns", func(b *builder, n int) load {
			arms := min(n, core.MaxArms)
			s, urgent := b.session(), func(i int) machine.Op {
				op := lock(i % 2 * arms / 2)
				op.Wait.Priority = 1
				return op
			}
			b.do(s, urgent(0), machine.Op{Type: machine.OpNoop})
			b.times(1, wide(core.CommitAll, n, lock))
			turn := 0
			return load{session: s, op: func(i int, seq core.Seq) machine.Op {
				if i%2 == 1 {
					return endOp(seq - 3)
				}
				turn++
				return urgent(turn)
			}}
		}},
		{"resize around a large LockAll", func(b *builder, n int) load {
			arms, two := min(n, core.MaxArms), func(i int) machine.Op { return permitsOp(numbered("pair", i), 1, 2) }
			resize := func(turn, limit int) machine.Op { return resizeTo(two(turn % 2 * arms / 2).Wait.Arms[0].On, limit) }
			s, turn := b.many(arms, two), 0
			b.do(s, resize(0, 1))
			b.times(1, wide(core.CommitAll, n, two))
			return load{session: s, op: func(i int, _ core.Seq) machine.Op {
				turn += 1 - i%2
				return resize(turn+i%2, 1+i%2)
			}}
		}},
	}
}

// behindDeadlockCase lowers a limit, so that a long queue is stuck behind one waiter that is in a cycle. The machine looks for a
// cycle through each of them. That exceeds the budget of edges, but only in a graph that it has built within the budget.
func behindDeadlockCase() costlyCase {
	return costlyCase{"lower a limit before a long queue", func(b *builder, _ int) load {
		s := b.session()
		hold := b.do(s, permitsOp("short", 1, 2))
		b.do(s, permitsOp("short", 1, 2), withLineage(permitsOp("short", 1, 2), s, hold))
		b.times(650, permitsOp("short", 1, 2))
		return load{session: s, op: repeat(s, resizeTo(object(core.Semaphore, "short"), 1)).op, most: 1}
	}}
}

func readCases() []costlyCase {
	return []costlyCase{
		{"range", func(b *builder, n int) load {
			on := object(core.Map, "map")
			b.many(min(n, table.MaxEntries), func(i int) machine.Op {
				return machine.Op{Type: machine.OpMap, On: on, MapOp: &table.Op{Verb: table.Store, Key: numbered("key", i)}}
			})
			return repeat(b.session(), machine.Op{Type: machine.OpMap, On: on, MapOp: &table.Op{Verb: table.Range}})
		}},
		{"describe", func(b *builder, n int) load {
			b.times(100, permitsOp("shown", 1, 100))
			b.times(min(n/100, 97), wide(core.CommitAny, n, func(int) machine.Op { return permitsOp("shown", 1, 100) }))
			return repeat(b.session(), machine.Op{Type: machine.OpDescribe, On: object(core.Semaphore, "shown")})
		}},
		{"list", func(b *builder, n int) load {
			b.many(n, func(i int) machine.Op { return permitsOp(numbered("listed", i/100), 1, 100) })
			return commandLoad(&machine.List{Prefix: "listed", Max: 1_000}, 64)
		}},
		{"attach", func(b *builder, n int) load {
			s := b.many(min(n, callsPerSession), func(i int) machine.Op { return lockOp(numbered("kept", i)) })
			epoch := uint64(1)
			return load{most: 64, command: func(int) machine.Command {
				epoch++
				return &machine.Attach{Session: s, Instance: 1, Epoch: epoch, Wanted: []machine.Range{{First: 1, Last: b.last[s]}}}
			}}
		}},
		{"attach with minimum holds", func(b *builder, n int) load {
			s := b.many(min(n, callsPerSession), func(i int) machine.Op {
				op := lockOp(numbered("minimum", i))
				op.Wait.MinHold = minute
				return op
			})
			for seq := range b.last[s] {
				b.do(s, endOp(seq+1))
			}
			epoch := uint64(1)
			return load{command: func(int) machine.Command {
				epoch++
				return &machine.Attach{Session: s, Instance: 1, Epoch: epoch}
			}}
		}},
		{"renew with recalled holds", func(b *builder, n int) load {
			s := b.many(min(n, callsPerSession), func(i int) machine.Op { return lockOp(numbered("recalled", i)) })
			for i := range b.last[s] {
				b.apply(0, &machine.RevokeHold{Hold: core.ID{Session: s, Seq: i + 1}, On: object(core.Lock, numbered("recalled", int(i)))})
			}
			return commandLoad(&machine.Renew{Sessions: []core.SessionID{s}}, 0)
		}},
		{"take keys", func(b *builder, _ int) load {
			return load{session: b.session(), most: 2_000, op: func(_ int, seq core.Seq) machine.Op {
				op := &keyop.Op{Verb: keyop.Take, Match: keyop.MatchNothing, TTL: keyop.PlaceTTL}
				for i := range keyop.MaxKeys {
					op.Names = append(op.Names, fmt.Sprint(seq, ":", i))
				}
				return machine.Op{Type: machine.OpKey, KeyOp: op}
			}}
		}},
	}
}

// massCases free or wake n things at once.
func massCases() []costlyCase {
	return []costlyCase{
		{"holds expire", func(b *builder, n int) load {
			b.many(n, func(i int) machine.Op { return lockOp(numbered("expires", i)) })
			return load{elapsed: machine.MaxTTL}
		}},
		{"waits time out", func(b *builder, n int) load {
			b.many(n, func(i int) machine.Op {
				op := permitsOp(numbered("busy", i/50_000), 1, 1)
				op.Wait.Group, op.Wait.TimeLimit = numbered("group", i%100), minute
				return op
			})
			return load{elapsed: minute}
		}},
		{"readers get a lock", func(b *builder, n int) load {
			s := b.times(1, lockOp("read"))
			b.times(min(n, machine.MaxWaiters), waitOn(core.Arm{On: object(core.Lock, "read"), N: 1, Shared: true}))
			return load{session: s, op: repeat(s, endOp(1)).op, most: 1}
		}},
		{"broadcast", func(b *builder, n int) load {
			cond := object(core.Cond, "cond")
			wait := waitOn(core.Arm{On: cond, N: 1, Value: "guard"})
			wait.Type = machine.OpCondWait
			var s core.SessionID
			for i := range min(n, machine.MaxWaiters) {
				if i%callsPerSession == 0 {
					s = b.session()
				}
				wait.Target = b.do(s, lockOp("guard"))
				b.do(s, wait)
			}
			return load{session: s, op: repeat(s, machine.Op{Type: machine.OpSignal, On: cond, N: int64(n)}).op, most: 1}
		}},
	}
}
