package compat

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// forever is the TTL and the wait limit of recorded sessions and calls. They never end, because the
// clock of a cluster stands still while no node runs.
const forever = 24 * time.Hour

// An api has the services of one node.
type api struct {
	t   *testing.T
	ctx context.Context

	// Both are empty if the node has no credentials file.
	credentialsFile, principal string

	sessions   coordv1.SessionServiceClient
	locks      coordv1.LockServiceClient
	semaphores coordv1.SemaphoreServiceClient
	elections  coordv1.ElectionServiceClient
	channels   coordv1.ChannelServiceClient
	groups     coordv1.WaitGroupServiceClient
	onces      coordv1.OnceServiceClient
	conds      coordv1.CondServiceClient
	maps       coordv1.MapServiceClient
	selects    coordv1.SelectServiceClient
	inspect    coordv1.InspectServiceClient
	usage      coordv1.UsageServiceClient
	limiters   coordv1.LimiterServiceClient
	cluster    coordv1.ClusterServiceClient
	objects    coordv1.ObjectServiceClient
}

func dial(t *testing.T, address string) *api {
	t.Helper()
	cc, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = cc.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return &api{
		t, ctx, "", "", coordv1.NewSessionServiceClient(cc), coordv1.NewLockServiceClient(cc), coordv1.NewSemaphoreServiceClient(cc),
		coordv1.NewElectionServiceClient(cc), coordv1.NewChannelServiceClient(cc), coordv1.NewWaitGroupServiceClient(cc),
		coordv1.NewOnceServiceClient(cc), coordv1.NewCondServiceClient(cc), coordv1.NewMapServiceClient(cc),
		coordv1.NewSelectServiceClient(cc), coordv1.NewInspectServiceClient(cc), coordv1.NewUsageServiceClient(cc), coordv1.NewLimiterServiceClient(cc),
		coordv1.NewClusterServiceClient(cc), coordv1.NewObjectServiceClient(cc),
	}
}

// dialClient returns a Go client of the principal. Its metadata is fixed, so that recordings contain no host name.
func (a *api) dialClient(n *daemons.Node, name string) *client.Client {
	options := []client.Option{
		client.WithInsecure(), client.WithTTL(forever), client.WithName(name),
		client.WithMetadata("host", "h1"), client.WithMetadata("pid", "1"), client.WithLogger(slog.New(slog.DiscardHandler)),
	}
	if a.principal != "" {
		options = append(options, client.WithCredentialsFile(a.tokenFile()))
	}
	c, err := client.Dial(a.ctx, n.Client, options...)
	testenv.Must(a.t, err)
	a.t.Cleanup(func() { _ = c.Close() }) // after the data are recorded
	return c
}

// must makes a call, and ends the test if it fails.
func must[Request, Response any](a *api, call func(context.Context, Request, ...grpc.CallOption) (Response, error), req Request) Response {
	a.t.Helper()
	response, err := call(a.ctx, req)
	if err != nil {
		a.t.Fatalf("%T %+v: %v", req, req, err)
	}
	return response
}

// park makes a call that waits in the cluster, and returns when n calls wait for the object. A
// waiting call belongs to its session, so it continues without its connection.
func park[Request, Response any](a *api, kind coordv1.Kind, name string, n int64,
	call func(context.Context, Request, ...grpc.CallOption) (Response, error), req Request,
) {
	a.t.Helper()
	go func() { _, _ = call(a.ctx, req) }() // until the end of the test
	for {
		response, err := a.inspect.DescribeObject(a.ctx, &coordv1.DescribeObjectRequest{Kind: kind, Name: name})
		if err == nil && response.GetDescription().GetWaiting() >= n {
			return
		}
		select {
		case <-a.ctx.Done():
			a.t.Fatalf("%T %+v does not wait: %v", req, req, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// fill makes an object of every kind, in every state that is stored, mostly with two sessions. It waits
// for a snapshot before it makes the last objects, so that the data have both a snapshot and a log.
// It omits what the given version of the machine lacks, and the quotas if the node has no credentials file.
func (a *api) fill(n *daemons.Node, version uint64) (first, second *coordv1.Lease) {
	a.awaitStatus(fmt.Sprint("version ", version, " of the machine"), func(st *coordv1.StatusResponse) bool {
		return st.GetMachineVersion() >= version
	})
	first, second = a.open("first"), a.open("second")
	a.fillLocks(first, second)
	a.fillLatches(first, second)
	a.fillChannels(first, second)
	a.fillJobs(first, second)
	a.fillKeys(n)
	a.fillRevoked(n)
	hasTeams, hasQuotas := version >= core.VersionOfQuotas, a.credentialsFile != ""
	if hasTeams {
		must(a, a.maps.Update, storeRequest(first, "common", admin))
		must(a, a.channels.Send, sendRequest(first, "common", admin))
		a.fillTeam(n, teamA)
	}
	if version >= core.VersionOfNotify {
		a.fillVersion10(n, first, teamA+"/")
	}
	if version >= core.VersionOfResultData {
		a.fillVersion11(first, teamA+"/")
	}
	if hasQuotas {
		a.exhaustQuota(first, admin, adminMaps)
	}

	a.awaitSnapshot(first)

	if hasQuotas {
		writeFile(a.t, a.credentialsFile, credentials(raisedAdminMaps))
		a.awaitQuota(raisedAdminMaps)
		a.fillRevokedSessions(teamB)
	}
	a.fillMap(first)
	if hasTeams {
		a.fillTeam(n, teamB)
	}
	if version >= core.VersionOfNotify {
		a.fillVersion10(n, first, teamB+"/")
	}
	if version >= core.VersionOfResultData {
		a.fillVersion11(first, teamB+"/")
	}
	if hasQuotas {
		a.fillQuotas(first)
	}
	return first, second
}

// awaitSnapshot waits until a snapshot has all objects that exist now. Renewals fill the log until one is due.
func (a *api) awaitSnapshot(lease *coordv1.Lease) {
	filled := must(a, a.cluster.Status, &coordv1.StatusRequest{}).GetAppliedIndex()
	a.awaitStatus("snapshot", func(st *coordv1.StatusResponse) bool {
		must(a, a.sessions.Renew, &coordv1.RenewRequest{Leases: []*coordv1.Lease{lease}})
		return st.GetLog().GetSnapshotIndex() >= filled
	})
}

// awaitStatus waits until the status of the node shows that it has something.
func (a *api) awaitStatus(what string, has func(*coordv1.StatusResponse) bool) {
	for {
		st, err := a.cluster.Status(a.ctx, &coordv1.StatusRequest{})
		if has(st) {
			return
		}
		select {
		case <-a.ctx.Done():
			a.t.Fatalf("there is no %s: %v, %v", what, st, err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (a *api) open(name string) *coordv1.Lease {
	return must(a, a.sessions.OpenSession, &coordv1.OpenSessionRequest{
		Ttl: durationpb.New(forever), Who: &coordv1.Who{Name: name, Metadata: map[string]string{"host": "h1"}},
	}).GetLease()
}

func (a *api) fillLocks(first, second *coordv1.Lease) {
	limit := durationpb.New(forever)
	must(a, a.locks.Lock, &coordv1.LockRequest{Lease: first, RequestId: "held", Names: []string{"held"}, Note: "why", LockDelay: durationpb.New(time.Minute)})
	park(a, coordv1.Kind_KIND_LOCK, "held", 1, a.locks.Lock, &coordv1.LockRequest{
		Lease: second, RequestId: "next", Names: []string{"held"}, WaitLimit: limit, Priority: 3,
	})
	for _, lease := range []*coordv1.Lease{first, second} {
		must(a, a.locks.Lock, &coordv1.LockRequest{Lease: lease, RequestId: "shared", Names: []string{"shared"}, Shared: true})
	}
	must(a, a.selects.LockAll, &coordv1.LockAllRequest{Lease: first, RequestId: "all", Arms: []*coordv1.Arm{
		{Kind: coordv1.Kind_KIND_LOCK, Name: "all/1"}, {Kind: coordv1.Kind_KIND_LOCK, Name: "all/2"},
	}})
	must(a, a.semaphores.Acquire, &coordv1.AcquireRequest{Lease: first, RequestId: "permits", Name: "permits", Count: 2, Limit: 3})
	must(a, a.semaphores.Resize, &coordv1.ResizeRequest{Lease: first, RequestId: "resize", Name: "resized", Limit: 7})
	must(a, a.elections.Campaign, &coordv1.CampaignRequest{Lease: first, RequestId: "leader", Name: "term", Value: "h1:80"})
	park(a, coordv1.Kind_KIND_ELECTION, "term", 1, a.elections.Campaign, &coordv1.CampaignRequest{
		Lease: second, RequestId: "candidate", Name: "term", Value: "h2:80", WaitLimit: limit,
	})
}

func (a *api) fillLatches(first, second *coordv1.Lease) {
	limit := durationpb.New(forever)
	must(a, a.groups.Add, &coordv1.AddRequest{Lease: first, RequestId: "add", Name: "group", Delta: 2})
	park(a, coordv1.Kind_KIND_WAIT_GROUP, "group", 1, a.groups.Wait, &coordv1.WaitRequest{
		Lease: second, RequestId: "group", Name: "group", WaitLimit: limit,
	})
	for name, end := range map[string]coordv1.OnceEnd{
		"done": coordv1.OnceEnd_ONCE_END_RETURNED, "panicked": coordv1.OnceEnd_ONCE_END_PANICKED,
	} {
		must(a, a.onces.Begin, &coordv1.BeginRequest{Lease: first, RequestId: name, Name: name})
		must(a, a.onces.Complete, &coordv1.CompleteRequest{Lease: first, Run: name, RequestId: name + " end", Result: []byte(name), End: end})
	}
	must(a, a.onces.Begin, &coordv1.BeginRequest{Lease: first, RequestId: "running", Name: "running"})
	must(a, a.locks.Lock, &coordv1.LockRequest{Lease: second, RequestId: "of cond", Names: []string{"of cond"}})
	park(a, coordv1.Kind_KIND_COND, "cond", 1, a.conds.AwaitSignal, &coordv1.AwaitSignalRequest{
		Lease: second, RequestId: "signal", Name: "cond", Hold: "of cond", Lock: "of cond", WaitLimit: limit,
	})
}

func (a *api) fillChannels(first, second *coordv1.Lease) {
	limit := durationpb.New(forever)
	send := func(name string, capacity int64, priority int32, element string) *coordv1.SendRequest {
		return &coordv1.SendRequest{
			Lease: first, RequestId: name + element, Name: name, Capacity: &capacity, Codec: "raw",
			Priority: priority, Element: []byte(element), WaitLimit: limit,
		}
	}
	for i := range 4 {
		must(a, a.channels.Send, send("jobs", 10, int32(i%2), fmt.Sprint("job", i)))
	}
	must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: second, RequestId: "unacknowledged", Name: "jobs", Acknowledge: true})
	must(a, a.channels.Send, send("closed", 1, 0, "last"))
	must(a, a.channels.CloseChannel, &coordv1.CloseChannelRequest{Lease: first, RequestId: "close", Name: "closed"})
	park(a, coordv1.Kind_KIND_CHAN, "rendezvous", 1, a.channels.Send, send("rendezvous", 0, 0, "hello"))
	park(a, coordv1.Kind_KIND_CHAN, "either", 1, a.selects.Select, &coordv1.SelectRequest{
		Lease: second, RequestId: "select", WaitLimit: limit, Arms: []*coordv1.Arm{
			{Kind: coordv1.Kind_KIND_CHAN, Name: "either", Side: coordv1.Side_SIDE_RECEIVE, Limit: 5, Count: 1},
			{Kind: coordv1.Kind_KIND_LOCK, Name: "held"},
		},
	})
}

func (a *api) fillMap(first *coordv1.Lease) {
	for key, value := range map[string]string{"a": "1", "b": "\x00\xff", "c": ""} {
		must(a, a.maps.Update, &coordv1.UpdateRequest{Lease: first, RequestId: "store " + key, Op: &coordv1.MapOp{
			Name: "config", Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte(key), Value: []byte(value), Codec: "raw",
		}})
	}
}
