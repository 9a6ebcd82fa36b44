package compat

import (
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/daemons"
)

// fillRevoked makes the state of version 8 of the machine: a hold that is revoked, and that its client has not
// given back yet. It needs the Go client, because a session without a stream is revoked as a whole.
func (a *api) fillRevoked(n *daemons.Node) {
	if _, err := a.dialClient(n, "third").Mutex("revoked").LockContext(a.ctx); err != nil {
		a.t.Fatal(err)
	}
	holder := a.revokedHolder()
	must(a, a.objects.RevokeHold, &coordv1.RevokeHoldRequest{
		Kind: coordv1.Kind_KIND_LOCK, Name: "revoked", SessionId: holder.GetSessionId(), Seq: holder.GetSeq(),
	})
}

// revokedHolder returns the holder of the lock of fillRevoked.
func (a *api) revokedHolder() *coordv1.Party {
	d := must(a, a.inspect.DescribeObject, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LOCK, Name: "revoked"})
	holders := d.GetDescription().GetHolders()
	if len(holders) != 1 {
		a.t.Fatalf("the revoked lock has the holders %v, want one", holders)
	}
	return holders[0]
}

// hasRevoked reports whether the state has the lock of fillRevoked.
func (s state) hasRevoked() bool {
	return slices.ContainsFunc(s.Objects, func(d *coordv1.Description) bool { return d.GetName() == "revoked" })
}

// useRevoked ends the revoked hold at once, and checks that the next holder gets a greater token.
func (a *api) useRevoked(second *coordv1.Lease) {
	a.t.Helper()
	holder := a.revokedHolder()
	must(a, a.objects.RevokeHold, &coordv1.RevokeHoldRequest{
		Kind: coordv1.Kind_KIND_LOCK, Name: "revoked", SessionId: holder.GetSessionId(), Seq: holder.GetSeq(), Now: true,
	})
	next := must(a, a.locks.Lock, &coordv1.LockRequest{Lease: second, RequestId: "revoked", Names: []string{"revoked"}, Try: true})
	if next.GetToken() <= holder.GetToken() {
		a.t.Errorf("token %d comes after the revoked %d", next.GetToken(), holder.GetToken())
	}
}
