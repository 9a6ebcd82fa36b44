package admission

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/rights"
)

// This file implements admission control for Redis commands (rule R12). The node that a Redis client is connected to
// sends the commands of many clients to the leader in one session. That node therefore checks permissions too, in
// addition to the leader.

// defaultUser is the user name of a Redis client that does not specify one.
const defaultUser = "default"

// HasRights reports whether the node has a credentials file.
func (c *Controller) HasRights() bool { return c.cfg.Rights != nil }

// Principal returns the principal of the caller, or "" if it has none.
func (a *Caller) Principal() string { return a.identity.Principal }

// IdentifyConnection returns the caller of a new Redis connection. It has a principal if the credentials file
// knows its certificate. state is nil without TLS.
func (c *Controller) IdentifyConnection(address string, state *tls.ConnectionState) *Caller {
	caller := &Caller{address: address}
	if name, err := certs.Principal(state); err == nil && c.cfg.Rights != nil {
		caller.identity, _ = c.cfg.Rights.AuthenticateCertificate(name) // on failure, the client can still send a token
	}
	return caller
}

// Login authenticates the caller with a token. It fails if the token is invalid or belongs to another user. Access
// control must be enabled.
func (c *Controller) Login(caller *Caller, method, user, token string) (*Caller, error) {
	id, err := c.cfg.Rights.AuthenticateToken(token)
	if err == nil && user != "" && user != defaultUser && user != id.Principal {
		err = fmt.Errorf("the token for %s was sent with a different user name", id.Principal)
	}
	if err != nil {
		rejected := &Caller{identity: rights.Identity{Principal: caller.Principal(), Workload: id.Workload}, address: caller.address}
		c.record(rejected, method, Permission{}, audit.Unauthenticated, err.Error(), 0)
		return nil, err
	}
	return &Caller{identity: id, address: caller.address}, nil
}

// CheckLogin returns an error if a Redis client must authenticate and has not, or if its credentials are no longer
// valid.
func (c *Controller) CheckLogin(caller *Caller, method string) error {
	switch {
	case c.cfg.Rights == nil:
		return nil
	case caller.identity.Principal == "":
		return c.unauthenticated(caller, method, errNoCredentials)
	}
	if err := c.cfg.Rights.Revalidate(caller.identity); err != nil {
		return c.unauthenticated(caller, method, err)
	}
	return nil
}

// LoginLapsed reports whether a Redis client logged in with credentials that are no longer valid.
func (c *Controller) LoginLapsed(caller *Caller) bool {
	return caller.identity.Principal != "" && c.cfg.Rights.Revalidate(caller.identity) != nil
}

// AdmitKeyOp checks a Redis client's permissions and quota, and counts the op until leave is called. It sets the
// op's owner and client, and lets an administrator match other owners' keys. keys holds the full key for each of
// op.Names.
func (c *Controller) AdmitKeyOp(caller *Caller, method string, op *keyop.Op, keys []string) (leave func(), err error) {
	if c.cfg.Rights != nil {
		if n, why := c.missingKeyPermission(caller, keyVerb(op), op.Names, keys); why != "" {
			return nil, c.forbidden(caller, method, *n, why)
		}
		if op.Match == keyop.MatchOwner && op.Verb != keyop.Read {
			if _, why := c.missingKeyPermission(caller, rights.Admin, op.Names, keys); why == "" {
				op.Match = keyop.MatchAnyOwner
			}
		}
	}
	op.Owner = caller.identity.Principal
	client := c.clientOf(caller)
	if client == quota.Nobody {
		return func() {}, nil
	}
	op.Client = string(client)
	if op.Verb != keyop.Take && op.Verb != keyop.Read { // releases and renewals are exempt from quotas (rule H1)
		return func() {}, nil
	}
	return c.countCall(method, client)
}

// PermitKeyOp applies the leader's rules to an op that another node has admitted. It returns the permission that
// the caller lacks and the reason, or "". If the caller is not an administrator here, the op matches only its own keys.
func (c *Controller) PermitKeyOp(caller *Caller, op *keyop.Op) (*Permission, string) {
	if op.Match == keyop.MatchAnyOwner {
		if _, why := c.missingPermission(caller, keyPermissions(rights.Admin, op.Names)); why != "" {
			op.Match = keyop.MatchOwner
		}
	}
	return c.missingPermission(caller, keyPermissions(keyVerb(op), op.Names))
}

// missingKeyPermission is like missingPermission, but checks both the lock names and the full Redis keys. A lock name
// can omit part of its key, and a deny rule might match that part (rule R1). The returned reason never quotes the full
// key, which may be large or binary.
func (c *Controller) missingKeyPermission(caller *Caller, v rights.Verb, names, keys []string) (*Permission, string) {
	permissions := keyPermissions(v, names)
	for i, key := range keys {
		if key == names[i] {
			continue
		}
		// Do not call the resource function here, because it would truncate the key.
		whole := rights.Resource{Kind: rights.Kind(core.Lock), Name: key}
		if ok, _ := c.cfg.Rights.Authorize(caller.Principal(), v, whole); !ok {
			return &permissions[i], fmt.Sprintf("the rules for %s do not allow %s on the full key of %s", caller.Principal(), v, permissions[i].on)
		}
	}
	return c.missingPermission(caller, permissions)
}

// RecordKeyOp audits an admitted op and its result. It returns an error if the op was rejected because a key belongs
// to another principal. The index parameter identifies the log entry that changed keys, or is 0 if there is
// none.
func (c *Controller) RecordKeyOp(caller *Caller, method string, op *keyop.Op, r keyop.Result, index uint64) error {
	if r.Status == keyop.Forbidden {
		needed := keyPermissions(rights.Admin, op.Names)
		missing, _ := c.missingPermission(caller, needed)
		n := cmp.Or(missing, &needed[0]) // the permissions might have changed since the op was admitted
		return c.forbidden(caller, method, *n, fmt.Sprintf("the key belongs to another principal, so %s needs the admin permission on %s to change it",
			cmp.Or(op.Owner, "the caller"), n.on))
	}
	if c.cfg.Audit == nil {
		return nil
	}
	permissions := keyPermissions(keyVerb(op), op.Names)
	for i, k := range r.Keys {
		if k.Applied && k.Holder == keyop.HolderOther && op.Match == keyop.MatchAnyOwner {
			permissions[i].verb = rights.Admin
		}
	}
	c.RecordAllowed(caller, method, c.audited(permissions), "", index)
	return nil
}

// keyVerb returns the verb that an op requires. A read that only checks whether the client holds the key requires
// Acquire rather than Read. This reveals nothing new, because any client that may acquire a lock can also see who holds
// it.
func keyVerb(op *keyop.Op) rights.Verb {
	if op.Verb == keyop.Read && op.Match != keyop.MatchValue && op.Match != keyop.MatchPrefix {
		return rights.Read
	}
	return rights.Acquire
}

func keyPermissions(v rights.Verb, names []string) []Permission {
	permissions := make([]Permission, len(names))
	for i, name := range names {
		permissions[i] = Permission{v, resource(core.Lock, name)}
	}
	return permissions
}

// WithNodeCaller returns a context for the calls that this node makes on behalf of a principal's Redis clients. Only
// such calls may contain key ops. The address parameter is the originating client's address, or "".
func WithNodeCaller(ctx context.Context, principal, address, nodeID string) context.Context {
	return context.WithValue(ctx, callerKey{}, &Caller{identity: rights.Identity{Principal: principal}, address: address, via: nodeID, isNode: true})
}

// errNodesOnly is the error for a client that calls a method reserved for nodes.
func errNodesOnly(method string) error {
	return apierror.New(coordv1.Reason_REASON_FORBIDDEN, method, "only cluster nodes may call this method", "use LockService or the Redis port", nil)
}
