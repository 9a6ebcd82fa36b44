package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/keys"
)

func (n *node) setCapacity(r capacity.Resource, bytes, reserve int64) {
	n.guard.SetLimits([]capacity.Limit{{Node: "small", Resource: r, Budget: 4 * bytes, Bytes: bytes, Reserve: reserve}})
}

// fill sends ops until one is rejected, and returns the explanation.
func (c *streamClient) fill(op func(name string) *coordv1.Op) string {
	for range 10_000 {
		synctest.Wait() // until its reservation is released, the previous op counts twice
		c.send(op(fmt.Sprint("/", c.seq)))
		if o, err := c.receive(); err != nil || o.GetCode() == coordv1.Code_CODE_LIMIT {
			return string(o.GetData())
		}
	}
	c.t.Fatal("nothing was rejected")
	return ""
}

func (n *node) loggedBytes() (sum int) {
	for _, e := range n.loggedEntries() {
		sum += len(slices.Concat(e.Commands...))
	}
	return sum
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q lacks %q", text, part)
		}
	}
}

func TestPayloadsAreRejectedFirst(t *testing.T) {
	runEach(t, map[string]capacity.Resource{"memory": capacity.Memory, "disk space": capacity.Disk}, func(t *testing.T, r capacity.Resource) {
		n := startTeams(t, "")
		n.setCapacity(r, 1<<20, 256<<10)
		a, b := n.newStreamClientAs("a", 1), n.newStreamClientAs("b", 2)
		a.wantOutcome(a.send(storeBytesOp("a/first", "k", 60_000)), coordv1.Code_CODE_DONE)
		why := a.fill(func(name string) *coordv1.Op { return storeBytesOp("a"+name, "k", 60_000) })
		wantParts(t, why, "low on "+string(r), "node small can hold 1.", "principal a has", "coordctl delete map", "give the nodes more "+string(r))

		before := n.loggedBytes()
		why = string(b.wantOutcome(b.send(storeBytesOp("b/large", "k", 64_000)), coordv1.Code_CODE_LIMIT).GetData())
		if strings.Contains(why, "principal a") || n.loggedBytes() > before+100 {
			t.Errorf("team b's rejection logged %d bytes and says %q", n.loggedBytes()-before, why)
		}
		b.wantOutcome(b.send(storeBytesOp("b/small", "k", 30_000)), coordv1.Code_CODE_DONE)
		a.mustLock("a/lock")
		n.newStreamClientAs("b", 3).mustLock("b/lock")
		usage, _ := n.usageAs("root").GetUsage(t.Context(), &coordv1.GetUsageRequest{})
		wantParts(t, fmt.Sprint(usage.GetWarnings()), r.QuotaName(), "principal a has")

		// The nodes restart with a fraction of the space.
		n.setCapacity(r, 1, 256<<10)
		a.mustLock("a/another")
		a.wantOutcome(a.send(storeBytesOp("a/first", "k", 60_000)), coordv1.Code_CODE_DONE)
		a.wantOutcome(a.send(storeBytesOp("a/first", "k", 60_001)), coordv1.Code_CODE_LIMIT)
	})
}

func TestUncommittedOpsCountAgainstCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, "")
		n.setCapacity(capacity.Disk, 100_000, 0)
		a, unblock := n.newStreamClientAs("a", 1), n.engine.block()
		first, second := a.send(storeBytesOp("a/1", "k", 60_000)), a.send(storeBytesOp("a/2", "k", 60_000))
		synctest.Wait()
		unblock()
		a.wantOutcome(first, coordv1.Code_CODE_DONE)
		a.wantOutcome(second, coordv1.Code_CODE_LIMIT)
		synctest.Wait()
		a.wantOutcome(a.send(storeBytesOp("a/3", "k", 30_000)), coordv1.Code_CODE_DONE)
	})
}

// History can fill etcd while the state stays small, so even an overwrite counts.
func TestFullEtcdDatabaseRejectsPayloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, "")
		setRoom := func(room int64, assumed bool) {
			limit := capacity.Limit{Resource: capacity.EtcdDatabase, Budget: 4 << 20, Bytes: 3 << 20, Reserve: 100_000, Assumed: assumed}
			n.guard.TrackDatabase(func() capacity.Usage { return capacity.Usage{Limit: limit, Used: limit.Bytes - room} })
			n.guard.SetLimits(nil)
			synctest.Wait()
		}
		a := n.newStreamClientAs("a", 1)
		setRoom(-200_000, true)
		a.wantOutcome(a.send(storeBytesOp("a/large", "k", 60_000)), coordv1.Code_CODE_DONE)
		usage, _ := n.usageAs("root").GetUsage(t.Context(), &coordv1.GetUsageRequest{})
		wantParts(t, fmt.Sprint(usage.GetWarnings()), "etcd_database_bytes", "set --etcd-quota-bytes")

		setRoom(100_000, false)
		unblock := n.engine.block()
		first, second := a.send(storeBytesOp("a/large", "k", 60_000)), a.send(storeBytesOp("a/large", "k", 60_000))
		synctest.Wait()
		unblock()
		a.wantOutcome(first, coordv1.Code_CODE_DONE)
		wantParts(t, string(a.wantOutcome(second, coordv1.Code_CODE_LIMIT).GetData()), "etcd is low on space", "3.0 MiB of its 4.0 MiB quota")

		setRoom(0, false)
		a.wantOutcome(a.send(storeBytesOp("a/small", "k", 100)), coordv1.Code_CODE_DONE)
		setRoom(-200_000, false)
		a.wantOutcome(a.send(storeBytesOp("a/small", "other", 100)), coordv1.Code_CODE_LIMIT)
		a.wantOutcome(a.send(storeBytesOp("a/small", "k", 100)), coordv1.Code_CODE_DONE)
		n.newStreamClientAs("b", 2).mustLock("b/lock")
	})
}

func TestLargestClientLosesLocksFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, "")
		n.setCapacity(capacity.Memory, 200<<10, 50<<10)
		a, b := n.newStreamClientAs("a", 1), n.newStreamClientAs("b", 2)
		wantParts(t, a.fill(func(name string) *coordv1.Op { return lockOp("a" + name) }), "coordctl session revoke --principal a")
		_, err := tryStreamClient(t, coordv1.NewSessionServiceClient(n.as("a")), 3, time.Minute)
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)
		b.mustLock("b/lock")
		b.wantMap("b/map", coordv1.Code_CODE_DONE)
		n.newStreamClientAs("root", 4)
		wantParts(t, b.fill(func(name string) *coordv1.Op { return lockOp("b" + name) }), "low on memory")
	})
}

func TestEndedSessionsDoNotBlockOtherClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, "")
		n.setCapacity(capacity.Memory, 0, 256<<10)
		b, sessions := n.newStreamClientAs("b", 1), coordv1.NewSessionServiceClient(n.as("a"))
		for err := error(nil); err == nil; {
			_, err = sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Second)})
		}
		time.Sleep(2 * time.Second)
		b.mustLock("b/lock")
	})
}

func TestClusterWithoutAnyRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx := startRedisLeader(t, keys.Options{}), t.Context()
		stream, unary, redis := n.newStreamClient(1), n.newUnaryClient(), connectRedis(t, n.server)
		send := func(id string) error {
			_, err := unary.channels.Send(ctx, &coordv1.SendRequest{Lease: unary.lease, RequestId: id, Name: "jobs", Capacity: new(int64(5))})
			return err
		}
		held, token, store := stream.mustLock("a").GetSeq(), unary.mustLock("lock", "b"), storeBytesOp("map", "k", 1)
		stored := stream.wantOutcome(stream.send(store), coordv1.Code_CODE_DONE).GetSeq()
		redis.want(true, takeOp("key", "v", time.Minute))
		if err := send("committed"); err != nil {
			t.Fatal(err)
		}
		n.setCapacity(capacity.Memory, 0, 0)

		// Growth is rejected.
		for range 2 {
			if info := wantReason(t, send("rejected"), coordv1.Reason_REASON_LIMIT).GetMetadata(); info["resource"] != "memory_bytes" {
				t.Errorf("the error has the metadata %v", info)
			}
		}
		stream.wantOutcome(stream.send(lockOp("c")), coordv1.Code_CODE_LIMIT)
		redis.wantError(keys.ErrLimit, takeOp("other", "v", time.Minute))
		_, err := unary.sessions.OpenSession(ctx, &coordv1.OpenSessionRequest{})
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)
		watch, _ := coordv1.NewInspectServiceClient(n.conn).Watch(ctx, &coordv1.WatchRequest{})
		_, err = watch.Recv()
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)

		// Retries return the committed results.
		if err := send("committed"); err != nil || unary.mustLock("lock", "b") != token {
			t.Errorf("a retry has a different result: %v", err)
		}
		erase := storeBytesOp("map", "k", 0)
		erase.GetMapOp().Verb = coordv1.MapVerb_MAP_VERB_DELETE
		stream.wantOutcome(stream.send(erase), coordv1.Code_CODE_DONE)
		stream.sendFrame(opsFrame(store))
		stream.wantOutcome(stored, coordv1.Code_CODE_DONE)
		stream.reattach(held)
		stream.wantOutcome(held, coordv1.Code_CODE_GRANTED)

		// Clients can keep and release what they have.
		if got := renew(t, unary.sessions, stream.lease()); got[0] != coordv1.Renewal_RENEWAL_RENEWED {
			t.Errorf("renewal: %v", got)
		}
		if _, err := unary.channels.Receive(ctx, &coordv1.ReceiveRequest{Lease: unary.lease, RequestId: "drain", Name: "jobs"}); err != nil {
			t.Error(err)
		}
		refresh := takeOp("key", "v", time.Hour)
		refresh.Match, refresh.Compare = keyop.MatchValue, "v"
		redis.want(true, refresh)
		redis.want(true, freeOp("key", "v"))
		unary.mustUnlock("lock")
		stream.wantOutcome(stream.send(endOp(held), leaveOp()), coordv1.Code_CODE_DONE)
		synctest.Wait()
		n.wantCounts(0, 0)
		_ = n.conn.Close()
		if synctest.Wait(); n.guard.Clients().Total() != 0 {
			t.Errorf("connections, streams and calls that have ended are still charged %d bytes", n.guard.Clients().Total())
		}
	})
}

func TestAssumedCapacityOnlyWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, "")
		n.guard.SetLimits([]capacity.Limit{{Resource: capacity.Etcd, Bytes: 10_000, Assumed: true}})
		a := n.newStreamClientAs("a", 1)
		for _, step := range []struct{ size, warnings int }{{7_500, 0}, {8_000, 1}, {60_000, 1}} {
			a.wantOutcome(a.send(storeBytesOp("a/1", "k", step.size)), coordv1.Code_CODE_DONE)
			if r, err := n.usageAs("a").GetUsage(t.Context(), &coordv1.GetUsageRequest{}); len(r.GetWarnings()) != step.warnings {
				t.Errorf("with %d bytes: %q, %v", step.size, r.GetWarnings(), err)
			}
		}
	})
}

func TestQuotasRejectBeforeTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startTeams(t, `"sessions":1,"map_bytes":100000`)
		a := n.newStreamClientAs("a", 1)
		for range 2 { // replacing a value needs no more room
			a.wantOutcome(a.send(storeBytesOp("a/1", "k", 60_000)), coordv1.Code_CODE_DONE)
		}
		before := n.loggedBytes()
		_, err := coordv1.NewSessionServiceClient(n.as("a")).OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
		wantParts(t, fmt.Sprint(err), "quota sessions")
		o := a.wantOutcome(a.send(storeBytesOp("a/2", "k", 60_000)), coordv1.Code_CODE_LIMIT)
		wantParts(t, fmt.Sprint(o.GetValue(), string(o.GetData())), "100000", "quota map_bytes")
		if added := n.loggedBytes() - before; added > 20 {
			t.Errorf("the rejections logged %d bytes", added)
		}
	})
}
