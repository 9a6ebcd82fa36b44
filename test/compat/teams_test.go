package compat

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	idleTimeout = 100 * time.Hour
	numShards   = 2
)

// teams are the principals for which fill calls fillTeam: the first before the snapshot, and the second after it.
var teams = []string{teamA, teamB}

// fillTeam creates the state that version 9 of the machine adds. The objects have the team's name as their prefix.
// The receiver must be an administrator.
func (a *api) fillTeam(n *daemons.Node, name string) {
	team, prefix := a.as(name), name+"/"
	lease := team.open(name)
	team.touchIdle(lease, prefix+"idle", durationpb.New(idleTimeout))
	team.fillDated(lease, prefix+"dated")
	a.fillCleanups(prefix)

	// The entry and the element have a different owner than their objects.
	must(team, a.maps.Update, storeRequest(lease, "common", name))
	must(team, a.channels.Send, sendRequest(lease, "common", name))

	// WATCH gives the key a stamp, and the next change increments it.
	team.wantReply(n, "+OK", "SET", prefix+"watched", "owner", "NX")
	team.wantReply(n, "+OK", "WATCH", prefix+"watched")
	team.wantReply(n, ":1", "EXPIRE", prefix+"watched", fmt.Sprint(forever.Seconds()))

	c := team.dialClient(n, "worker")
	a.runFlight(c, name, "kept")
	a.fillShards(c, name)
}

func storeRequest(lease *coordv1.Lease, name, key string) *coordv1.UpdateRequest {
	return &coordv1.UpdateRequest{Lease: lease, RequestId: "store " + name, Op: &coordv1.MapOp{
		Name: name, Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte(key), Value: []byte("value"),
	}}
}

func sendRequest(lease *coordv1.Lease, name, element string) *coordv1.SendRequest {
	return &coordv1.SendRequest{Lease: lease, RequestId: "send " + element, Name: name, Capacity: new(int64(10)), Element: []byte(element)}
}

// touchIdle uses the semaphore and the map with a name, which restarts their idle timers. If they do not exist,
// it creates them with the timeout.
func (a *api) touchIdle(lease *coordv1.Lease, name string, timeout *durationpb.Duration) {
	must(a, a.semaphores.Acquire, &coordv1.AcquireRequest{Lease: lease, RequestId: "idle", Name: name, Limit: 2, IdleTimeout: timeout})
	must(a, a.semaphores.Release, &coordv1.ReleaseRequest{Lease: lease, RequestId: "idle end", Hold: "idle"})
	store := storeRequest(lease, name, "key")
	store.Op.IdleTimeout = timeout
	must(a, a.maps.Update, store)
}

// fillDated creates a channel with a dead letter and a redriven element. The cluster stores the time of each.
func (a *api) fillDated(lease *coordv1.Lease, name string) {
	elements := []string{"redriven", "dead"}
	for _, element := range elements {
		must(a, a.channels.Send, sendRequest(lease, name, element))
	}
	must(a, a.channels.SetRetryPolicy, &coordv1.SetRetryPolicyRequest{
		Lease: lease, RequestId: "policy", Name: name, Policy: &coordv1.RetryPolicy{MaxAttempts: 1, DeadLetter: name + ".dead"},
	})
	for _, element := range elements {
		must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: lease, RequestId: element, Name: name, Acknowledge: true})
		must(a, a.channels.Nack, &coordv1.NackRequest{Lease: lease, RequestId: element + " end", Delivery: element, Reason: "bad job"})
	}
	letters := must(a, a.usage.ListDeadLetters, &coordv1.ListDeadLettersRequest{Name: name}).GetLetters()
	must(a, a.usage.RedriveDeadLetter, &coordv1.RedriveDeadLetterRequest{Name: name, Id: letters[0].GetId()})
}

// fillCleanups purges one channel and deletes another. The first call of each cleanup only returns its page token.
func (a *api) fillCleanups(prefix string) {
	lease := a.open("cleanup")
	for _, name := range []string{"purged", "deleted"} {
		must(a, a.channels.Send, sendRequest(lease, prefix+name, name))
	}
	purge := &coordv1.PurgeChannelRequest{Name: prefix + "purged"}
	remove := &coordv1.DeleteObjectsRequest{Kind: coordv1.Kind_KIND_CHAN, Prefix: prefix + "deleted"}
	for range 2 {
		purge.PageToken = must(a, a.usage.PurgeChannel, purge).GetProgress().GetNextPageToken()
		remove.PageToken = must(a, a.usage.DeleteObjects, remove).GetProgress().GetNextPageToken()
	}
}

// fillRevokedSessions takes a lock as a principal, and then revokes all sessions of that principal.
func (a *api) fillRevokedSessions(principal string) {
	team := a.as(principal)
	must(team, a.locks.Lock, &coordv1.LockRequest{Lease: team.open("revoked"), RequestId: "lock", Names: []string{principal + "/revoked"}})
	revoke := &coordv1.RevokeSessionsRequest{Principal: principal, Now: true}
	for range 2 {
		revoke.PageToken = must(a, a.usage.RevokeSessions, revoke).GetProgress().GetNextPageToken()
	}
}

// runFlight returns the kept result of a team's flight. If there is none, it stores and returns value.
func (a *api) runFlight(c *client.Client, team, value string) string {
	flight := client.NewFlight[string](c, team+"/flight", client.WithKeep(forever))
	result, err := flight.Do(a.ctx, "key", func(context.Context, client.Token) (string, error) { return value, nil })
	testenv.Must(a.t, err)
	return result
}

// fillShards starts a worker that owns all shards of a team's set until the test ends.
func (a *api) fillShards(c *client.Client, team string) {
	var worker sync.WaitGroup
	worker.Go(func() {
		_ = c.Shards(team+"/shards", numShards).Run(a.t.Context(), team, func(ctx context.Context, _ int, _ client.Token) error {
			<-ctx.Done()
			return nil
		})
	})
	a.t.Cleanup(func() {
		_ = c.Close() // the node may be down, so the worker cannot always resign
		worker.Wait()
	})
	testenv.Eventually(a.t, func() error { return a.checkShardOwners(c, team) })
}

// checkShardOwners returns an error unless the worker of fillShards owns all its shards.
func (a *api) checkShardOwners(c *client.Client, team string) error {
	for shard := range numShards {
		owner, err := c.Shards(team+"/shards", numShards).Owner(a.ctx, shard)
		if err != nil {
			return err
		}
		if owner.Value != team {
			return fmt.Errorf("shard %d has the owner %q, want %q", shard, owner.Value, team)
		}
	}
	return nil
}

// useTeams checks that the objects of fillTeam still work with the current client. After a restore, the shards
// have no owners.
func (a *api) useTeams(n *daemons.Node, restored bool) {
	c := a.dialClient(n, "reader")
	for _, team := range teams {
		if got := a.runFlight(c, team, "new"); got != "kept" {
			a.t.Errorf("the flight of %s returned %q, want the kept result", team, got)
		}
		if err := ownAndObserve(a.ctx, c.Shards(team+"/shards", numShards+1)); !errors.Is(err, client.ErrMismatch) {
			a.t.Errorf("a worker of %s with a different number of shards: %v, want ErrMismatch", team, err)
		}
		if restored {
			a.fillShards(a.dialClient(n, "worker"), team)
		} else if err := a.checkShardOwners(c, team); err != nil {
			a.t.Error(err)
		}
		a.touchIdle(a.open("user"), team+"/idle", nil)
		for _, kind := range []coordv1.Kind{coordv1.Kind_KIND_SEMAPHORE, coordv1.Kind_KIND_MAP} {
			d := must(a, a.inspect.DescribeObject, &coordv1.DescribeObjectRequest{Kind: kind, Name: team + "/idle"}).GetDescription()
			if got := wholeHours(d.GetDueIn()).AsDuration(); got != idleTimeout {
				a.t.Errorf("%v %s expires %v after its last use, want %v", kind, d.GetName(), got, idleTimeout)
			}
		}
	}
}
