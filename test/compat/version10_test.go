package compat

import (
	"errors"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// fillVersion10 creates the state and the log entries that version 10 of the machine adds. fillCleanups covers its
// bulk deletion.
func (a *api) fillVersion10(n *daemons.Node, lease *coordv1.Lease, prefix string) {
	a.fillBatches(lease, prefix+"batch")
	a.fillWanted(n, lease, prefix)
}

func batchRequest(lease *coordv1.Lease, name string, elements ...string) *coordv1.SendAllRequest {
	req := &coordv1.SendAllRequest{Lease: lease, RequestId: name + " " + elements[0], Name: name, Capacity: new(int64(10))}
	for _, e := range elements {
		req.Elements = append(req.Elements, []byte(e))
	}
	return req
}

// fillBatches sends batches to a channel. A purge in between must keep the element that was in use during its preview.
func (a *api) fillBatches(lease *coordv1.Lease, name string) {
	must(a, a.channels.SendAll, batchRequest(lease, name, "kept", "purged"))
	receiver := a.open("receiver")
	must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: receiver, RequestId: "kept", Name: name, Acknowledge: true})
	purge := &coordv1.PurgeChannelRequest{Name: name}
	purge.PageToken = must(a, a.usage.PurgeChannel, purge).GetProgress().GetNextPageToken()
	must(a, a.sessions.CloseSession, &coordv1.CloseSessionRequest{Lease: receiver})
	must(a, a.usage.PurgeChannel, purge)

	urgent, delayed := batchRequest(lease, name, "urgent"), batchRequest(lease, name, "delayed", "delayed too")
	urgent.Priority, delayed.Delay = 1, durationpb.New(forever)
	for _, req := range []*coordv1.SendAllRequest{delayed, batchRequest(lease, name, "one", "two"), urgent} {
		must(a, a.channels.SendAll, req)
	}
}

// fillWanted uses WithWanted for a holder that awaits its notification, a holder that has received it, and a waiter.
func (a *api) fillWanted(n *daemons.Node, lease *coordv1.Lease, prefix string) {
	c := a.dialClient(n, "yielding")
	lock := func(name string) error {
		return errorOf(c.Mutex(prefix+name, client.WithWanted()).LockContext(a.t.Context()))
	}
	testenv.Must(a.t, lock("unwanted"), lock("wanted"))
	a.wantHeld(lease, prefix+"wanted")

	must(a, a.locks.Lock, &coordv1.LockRequest{Lease: lease, RequestId: prefix + "awaited", Names: []string{prefix + "awaited"}})
	go func() { _ = lock("awaited") }() // until the end of the test
	testenv.Eventually(a.t, func() error {
		d, err := c.Describe(a.ctx, client.KindLock, prefix+"awaited")
		testenv.Must(a.t, err)
		if d.Waiting == 0 {
			return errors.New("the call is not waiting")
		}
		return nil
	})
}

// wantHeld checks that an attempt to take a lock fails.
func (a *api) wantHeld(lease *coordv1.Lease, name string) {
	a.t.Helper()
	got, err := a.locks.Lock(a.ctx, &coordv1.LockRequest{Lease: lease, RequestId: "try " + name, Names: []string{name}, Try: true})
	if rpcerror.ReasonOf(err) != coordv1.Reason_REASON_BUSY {
		a.t.Errorf("try to lock %s: %v, %v, want BUSY", name, got, err)
	}
}

// hasVersion10 reports whether the state has the objects of fillVersion10.
func (s state) hasVersion10() bool {
	return slices.ContainsFunc(s.Objects, func(d *coordv1.Description) bool { return d.GetName() == teamA+"/batch" })
}

// useBatches checks the order of the elements that fillBatches left.
func (a *api) useBatches() {
	lease := a.open("receiver")
	for _, team := range teams {
		for _, want := range []string{"urgent", "kept", "one", "two"} {
			got := must(a, a.channels.Receive, &coordv1.ReceiveRequest{Lease: lease, RequestId: team + want, Name: team + "/batch", Try: true})
			if string(got.GetElement()) != want {
				a.t.Errorf("received %q from %s/batch, want %q", got.GetElement(), team, want)
			}
		}
	}
}

// useWanted grants the waiter of fillWanted its lock, and checks which holders a request would notify. No API reports
// that. However, the machine refuses a Redis client without a log entry only if it has nobody to notify.
func (a *api) useWanted(coordctl string, n *daemons.Node, lease *coordv1.Lease) {
	for _, team := range teams {
		must(a, a.locks.Unlock, &coordv1.UnlockRequest{Lease: lease, RequestId: team + "/awaited"})
	}
	file := filepath.Join(a.t.TempDir(), "backup")
	a.snapshot(coordctl, n, "save", file)
	m := loadBackup(a.t, file)
	for _, team := range teams {
		for name, want := range map[string]bool{team + "/unwanted": true, team + "/wanted": false, team + "/awaited": true} {
			take := &keyop.Op{Verb: keyop.Take, Names: []string{name}, Match: keyop.MatchNothing, Value: "owner", TTL: time.Minute}
			if got := !m.CheckKeyOp(take, 0).Refused; got != want {
				a.t.Errorf("a request for %s notifies its holder: %t, want %t", name, got, want)
			}
			a.wantHeld(a.open("rival"), name)
		}
	}
}
