package admission

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/rights"
)

// Metadata keys. All except authorizationKey are accepted only from other nodes.
const (
	principalKey     = "coordd-principal"   // principal of the client whose call is being forwarded
	addressKey       = "coordd-address"     // that client's address
	workloadKey      = "coordd-workload"    // that client's workload, if it presented a JWT
	mappingKey       = "coordd-mapping"     // see Caller.mapping
	certificateKey   = "coordd-certificate" // see Caller.rawCertificate
	nodeKey          = "coordd-node"        // the node that forwards the call
	ownCallKey       = "coordd-own-call"    // set if that node is the caller, on behalf of its Redis clients
	authorizationKey = "authorization"
)

// A Caller is the authenticated client of a call.
type Caller struct {
	identity rights.Identity
	address  string
	via      string // the node that forwarded the call, or ""
	isNode   bool   // see WithNodeCaller
	mapping  string // the credentials file entry that the JWT matched; set only for CheckRight

	rawCertificate bool // the principal is just the name in a certificate, because the node has no credentials file

	clientOnce sync.Once
	client     quota.Client // see clientOf

	index  atomic.Uint64 // index of the call's log entry; 0 if there is none
	detail string        // see SetDetail
}

type callerKey struct{}

// CallerOf returns the caller of the call with this context, or nil if no interceptor identified
// one.
func CallerOf(ctx context.Context) *Caller {
	caller, _ := ctx.Value(callerKey{}).(*Caller)
	return caller
}

// PrincipalOf returns the principal of a call, or "" if the client has none.
func PrincipalOf(ctx context.Context) string {
	if caller := CallerOf(ctx); caller != nil {
		return caller.identity.Principal
	}
	return ""
}

// WorkloadOf returns the workload that makes a CheckRight call and the mapping that it matched. Both are
// empty unless the client presented a JWT.
func WorkloadOf(ctx context.Context) (workload, mapping string) {
	if caller := CallerOf(ctx); caller != nil {
		return caller.identity.Workload, caller.mapping
	}
	return "", ""
}

// ForwarderOf returns the ID of the node that forwarded the call, or "".
func ForwarderOf(ctx context.Context) string {
	if caller := CallerOf(ctx); caller != nil {
		return caller.via
	}
	return ""
}

// SetIndex records the index of the call's log entry, for the audit log.
func SetIndex(ctx context.Context, index uint64) {
	if caller := CallerOf(ctx); caller != nil {
		caller.index.Store(index)
	}
}

// SetDetail records what a call did to its resource, for the audit log. Only unary handlers may call it.
func SetDetail(ctx context.Context, detail string) {
	if caller := CallerOf(ctx); caller != nil {
		caller.detail = detail
	}
}

// BindSecret combines a session's secret with the caller's principal, so that no other principal can use the secret
// on any node. The log and the state machine see only the result. If the caller has no principal, the secret is
// returned unchanged.
func BindSecret(ctx context.Context, secret machine.Secret) machine.Secret {
	principal := PrincipalOf(ctx)
	if principal == "" {
		return secret
	}
	sum := sha256.Sum256(append(secret[:], principal...))
	return machine.Secret(sum[:len(secret)])
}

// identify determines the caller from the client's token or certificate, or from the metadata of a forwarded call. It
// returns known = false if the client has no credentials.
func (c *Controller) identify(ctx context.Context) (caller *Caller, known bool, err error) {
	caller = &Caller{}
	p, _ := peer.FromContext(ctx)
	if p == nil {
		p = &peer.Peer{}
	}
	if p.Addr != nil {
		caller.address = p.Addr.String()
	}
	if IsForwarded(ctx) {
		err := c.identifyForwarded(ctx, caller)
		return caller, err == nil && caller.identity.Principal != "", err
	}
	if c.cfg.Rights != nil {
		if tokens := metadata.ValueFromIncomingContext(ctx, authorizationKey); len(tokens) > 0 {
			err := c.identifyByToken(caller, tokens)
			return caller, err == nil, err
		}
	}
	name, err := certificateName(p)
	switch {
	case err != nil || name == "":
		return caller, false, err
	case c.cfg.Rights == nil:
		caller.identity.Principal, caller.rawCertificate = name, true
		return caller, true, nil
	}
	caller.identity, err = c.cfg.Rights.AuthenticateCertificate(name)
	return caller, err == nil, err
}

// identifyForwarded reads the caller from the metadata that the forwarding node set. It rejects a principal that this
// node does not know. If the two nodes have different credentials files, the stricter one therefore applies.
func (c *Controller) identifyForwarded(ctx context.Context, caller *Caller) error {
	value := func(key string) string {
		v := metadata.ValueFromIncomingContext(ctx, key)
		if len(v) != 1 {
			return ""
		}
		text, _ := url.PathUnescape(v[0]) // "" if it is malformed
		return text
	}
	caller.via, caller.identity.Principal = value(nodeKey), value(principalKey)
	caller.identity.Workload, caller.mapping = value(workloadKey), value(mappingKey)
	caller.isNode = value(ownCallKey) != ""
	if from := value(addressKey); from != "" {
		caller.address = from
	}
	if raw := value(certificateKey) != ""; c.cfg.Rights == nil {
		caller.rawCertificate = raw
	} else if raw {
		var err error
		caller.identity, err = c.cfg.Rights.AuthenticateCertificate(caller.identity.Principal)
		return err
	}
	if c.cfg.Rights != nil && caller.identity.Principal != "" && !c.cfg.Rights.HasPrincipal(caller.identity.Principal) {
		return fmt.Errorf("%s (forwarded by node %s): %w", caller.identity.Principal, caller.via, rights.ErrUnknown)
	}
	return nil
}

// identifyByToken takes the caller from the authorization header.
func (c *Controller) identifyByToken(caller *Caller, values []string) error {
	scheme, secret, ok := strings.Cut(values[0], " ")
	if len(values) != 1 || !ok || !strings.EqualFold(scheme, "Bearer") {
		return errors.New("the authorization header must be \"Bearer\" followed by one token")
	}
	id, err := c.cfg.Rights.AuthenticateToken(strings.TrimSpace(secret))
	caller.identity = id
	return err
}

// certificateName returns the name in the client's verified certificate, or "" if it has none.
func certificateName(p *peer.Peer) (string, error) {
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.VerifiedChains) == 0 {
		return "", nil
	}
	return certs.Principal(&info.State)
}

// ForwardIdentity adds the caller to the metadata of a forwarded call, overwriting any values that the client sent
// under the same keys. It does not forward the token, because the other node does not need it.
func ForwardIdentity(ctx context.Context, out metadata.MD, nodeID string) {
	for _, key := range []string{principalKey, addressKey, workloadKey, mappingKey, certificateKey, nodeKey, ownCallKey, authorizationKey} {
		out.Delete(key)
	}
	if caller := CallerOf(ctx); caller != nil {
		out.Set(principalKey, url.PathEscape(caller.identity.Principal))
		out.Set(addressKey, url.PathEscape(caller.address))
		out.Set(nodeKey, url.PathEscape(nodeID))
		if caller.identity.Workload != "" {
			out.Set(workloadKey, url.PathEscape(caller.identity.Workload))
		}
		if caller.mapping != "" {
			out.Set(mappingKey, url.PathEscape(caller.mapping))
		}
		if caller.rawCertificate {
			out.Set(certificateKey, "true")
		}
		if caller.isNode {
			out.Set(ownCallKey, "true")
		}
	}
}

// countedClient returns the client whose quota a call counts against on this node. A forwarded call is counted only
// by the node that forwarded it.
func (c *Controller) countedClient(ctx context.Context) quota.Client {
	if IsForwarded(ctx) {
		return quota.Nobody
	}
	return c.clientOf(CallerOf(ctx))
}

// clientOf returns the quota client (a principal or a host) that a caller belongs to, even if another node
// forwarded the call.
func (c *Controller) clientOf(a *Caller) quota.Client {
	if a == nil {
		return quota.Nobody
	}
	a.clientOnce.Do(func() { a.client = c.findClient(a) }) // cached, because streams need it for every frame
	return a.client
}

func (c *Controller) findClient(a *Caller) quota.Client {
	if c.cfg.Rights != nil && a.identity.Principal != "" {
		return quota.Principal(a.identity.Principal)
	}
	host, _, err := net.SplitHostPort(a.address)
	if err != nil {
		host = a.address // an address from the gateway has no port
	}
	ip, err := netip.ParseAddr(host)
	if ip = ip.Unmap(); err != nil || ip.IsLoopback() || a.isNode {
		return quota.Nobody
	}
	return quota.Host(ip.String())
}
