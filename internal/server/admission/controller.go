package admission

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/telemetry"
)

// Config configures a Controller.
type Config struct {
	Rights         *rights.Rights // nil allows everything to everybody
	Audit          *audit.Log     // nil records nothing
	Quota          Quota          // of each client
	Logger         *slog.Logger
	MachineVersion func() uint64                 // that the cluster uses now
	Traits         func(core.Object) core.Traits // of an object in the state of this node
	Refusals       *telemetry.Refusals
}

// A Controller decides which calls of clients this node admits.
type Controller struct {
	cfg     Config
	methods map[string]MethodRule // by full method name; never changed
	quotas  *quotaTable
	Waits   *WaiterQuota // the hub of the streams reports to it which waits have ended
}

// New returns a Controller. It starts no goroutines and need not be closed.
func New(cfg Config) *Controller {
	cfg.Quota = cfg.Quota.withDefaults()
	return &Controller{cfg: cfg, methods: methodRules(), quotas: newQuotaTable(cfg.Quota, cfg.Logger, cfg.Refusals), Waits: NewWaiterQuota(cfg.Quota.Waits)}
}

// Admit identifies the caller, on the node to which the client is connected. It refuses the call if
// the method needs a principal and the client has none. The returned context has the Caller, and
// the rule says what the method needs.
func (c *Controller) Admit(ctx context.Context, method string) (context.Context, MethodRule, error) {
	rule, ok := c.methods[method]
	if !ok {
		c.cfg.Logger.ErrorContext(ctx, "refused: the method has no rule for its permissions", "method", method)
		return ctx, rule, apierror.New(coordv1.Reason_REASON_FORBIDDEN,
			method+": this version allows it to nobody; use another method", nil)
	}
	caller, known, err := c.identify(ctx)
	ctx = context.WithValue(ctx, callerKey{}, caller)
	switch {
	case rule.public:
		return ctx, rule, nil
	case err != nil:
		return ctx, rule, c.unauthenticated(caller, method, err.Error())
	case !known && c.cfg.Rights != nil:
		return ctx, rule, c.unauthenticated(caller, method, "no credentials")
	case rule.nodesOnly && !caller.isNode:
		return ctx, rule, errNodesOnly(path.Base(method))
	}
	return ctx, rule, nil
}

// unauthenticated records and returns the refusal of a caller without valid credentials.
func (c *Controller) unauthenticated(caller *Caller, method, why string) error {
	c.record(caller, method, Permission{}, audit.Unauthenticated, why, 0)
	return apierror.New(coordv1.Reason_REASON_UNAUTHENTICATED, path.Base(method)+": "+why+
		"; give a token or a certificate that the credentials file has", nil)
}

// permit refuses a call if the caller lacks a permission. The node that serves the call checks
// this.
func (c *Controller) permit(ctx context.Context, method string, rule MethodRule, req any) ([]Permission, error) {
	if c.isAboutCaller(ctx, req) {
		return nil, nil
	}
	permissions := rule.permissions
	if rule.permissionsFor != nil {
		if permissions = rule.permissionsFor(req); len(permissions) == 0 {
			permissions = []Permission{{rights.Admin, rights.Resource{Kind: noResource}}}
		}
	}
	if c.cfg.Rights != nil || c.cfg.Audit != nil {
		permissions = c.appendDeadLettersOfRequest(permissions, req)
	}
	caller := CallerOf(ctx)
	if n, why := c.missingPermission(caller, permissions); why != "" {
		return permissions, c.forbidden(caller, method, *n, why)
	}
	return permissions, nil
}

// forbidden records and returns the refusal of a caller that lacks a permission.
func (c *Controller) forbidden(caller *Caller, method string, n Permission, why string) error {
	c.record(caller, method, n, audit.Refused, why, 0)
	return apierror.New(coordv1.Reason_REASON_FORBIDDEN, path.Base(method)+": "+why+"; ask whoever keeps the credentials file", nil)
}

// missingPermission returns the first permission that the caller lacks, and the reason. The reason
// is empty if the caller has all of them, or if the node has no rights to check.
func (c *Controller) missingPermission(caller *Caller, permissions []Permission) (*Permission, string) {
	if c.cfg.Rights == nil {
		return nil, ""
	}
	for i := range permissions {
		if ok, why := c.cfg.Rights.Authorize(caller.identity.Principal, permissions[i].verb, permissions[i].on); !ok {
			return &permissions[i], why
		}
	}
	return nil, ""
}

// Serve calls handler if the caller has the permissions for it, and records the call in the audit
// log.
func (c *Controller) Serve(ctx context.Context, req any, method string, rule MethodRule, handler grpc.UnaryHandler) (any, error) {
	if rule.public {
		return handler(ctx, req)
	}
	permissions, err := c.permit(ctx, method, rule, req)
	if err != nil {
		return nil, err
	}
	response, err := handler(ctx, req)
	c.served(ctx, method, rule, permissions, response, err)
	return response, err
}

// served records a call that was permitted. The handler may have refused it all the same.
func (c *Controller) served(ctx context.Context, method string, rule MethodRule, permissions []Permission, response any, err error) {
	if c.cfg.Audit == nil {
		return
	}
	caller, why := CallerOf(ctx), ""
	if err != nil {
		why = status.Convert(err).Message()
	}
	if apierror.ReasonOf(err) == coordv1.Reason_REASON_NOT_YOURS {
		c.record(caller, method, Permission{}, audit.Refused, why, 0)
		return
	}
	if opened, ok := response.(*coordv1.OpenSessionResponse); rule.opensSession && err == nil && ok {
		c.RecordOpening(caller, method, core.SessionID(opened.GetLease().GetSessionId()), caller.index.Load())
	}
	if method != coordv1.ChannelService_Redrive_FullMethodName { // an operator's change, although it needs no admin
		permissions = c.audited(permissions)
	}
	c.RecordAllowed(caller, method, permissions, why, caller.index.Load())
}

// audited returns the permissions whose use the audit log records: those of admin, unless it records everything.
func (c *Controller) audited(permissions []Permission) (audited []Permission) {
	for _, n := range permissions {
		if n.verb == rights.Admin || c.cfg.Audit.RecordsAll() {
			audited = append(audited, n)
		}
	}
	return audited
}

// RecordAllowed records the use of permissions.
func (c *Controller) RecordAllowed(caller *Caller, method string, permissions []Permission, why string, index uint64) {
	for _, n := range permissions {
		c.record(caller, method, n, audit.Allowed, why, index)
	}
}

// RecordOpening records that the caller opened a session with the entry at index.
func (c *Controller) RecordOpening(caller *Caller, method string, id core.SessionID, index uint64) {
	c.record(caller, method, Permission{on: rights.Resource{Kind: rights.Session, Name: id.String()}}, audit.Allowed, "", index)
}

func (c *Controller) record(caller *Caller, method string, n Permission, d audit.Decision, why string, index uint64) {
	if c.cfg.Audit == nil {
		return
	}
	e := audit.Entry{
		Principal: caller.identity.Principal, Address: caller.address, Via: caller.via, Method: method,
		Decision: d, Reason: protocol.Clip(why, maxReasonBytes), Detail: caller.detail, Index: index,
	}
	if n.verb != 0 {
		e.Verb = n.verb.String()
	}
	if n.on.Kind != 0 && n.on.Kind != noResource {
		e.Resource = n.on.String()
	}
	c.cfg.Audit.Record(e)
}

// maxReasonBytes is the size of a reason in the audit log, which may quote names that a client
// chose.
const maxReasonBytes = 1024

// Keys of metadata. The first four are accepted from other nodes only, the next two from the gateway only.
const (
	principalKey     = "coordd-principal"   // of the client whose call another node forwards
	addressKey       = "coordd-address"     // of that client
	nodeKey          = "coordd-node"        // the node that forwards the call
	ownCallKey       = "coordd-own-call"    // set if that node makes the call itself, for its Redis clients
	certificateKey   = "coordd-certificate" // the name in the verified certificate of an HTTP client
	forwardedForKey  = "x-forwarded-for"
	authorizationKey = "authorization"
)

// A Caller is the client that makes a call, as authenticated.
type Caller struct {
	identity rights.Identity
	address  string
	via      string // the node that forwarded the call, or ""
	isNode   bool   // see WithNodeCaller

	index  atomic.Uint64 // of the log entry that the call made; 0 if none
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

// SetIndex notes the log index of the entry that the call made, for the audit log.
func SetIndex(ctx context.Context, index uint64) {
	if caller := CallerOf(ctx); caller != nil {
		caller.index.Store(index)
	}
}

// SetDetail notes for the audit log what a call does to its resource. Only the handler of a call
// without a stream may call it.
func SetDetail(ctx context.Context, detail string) {
	if caller := CallerOf(ctx); caller != nil {
		caller.detail = detail
	}
}

// BindSecret combines the secret of a session with the caller's principal, so that the secret is of
// no use to another principal on any node: the log and the state machine have only the result.
// Without a principal the secret stays as it is.
func BindSecret(ctx context.Context, secret machine.Secret) machine.Secret {
	principal := PrincipalOf(ctx)
	if principal == "" {
		return secret
	}
	sum := sha256.Sum256(append(secret[:], principal...))
	return machine.Secret(sum[:len(secret)])
}

// identify finds out who makes a call. For a forwarded call the other node says so; otherwise the
// token or the certificate of the client does. known is false if the client has neither.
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
	_, shared := p.Addr.(gatewayAddr)
	if from := metadata.ValueFromIncomingContext(ctx, forwardedForKey); shared && len(from) > 0 {
		caller.address = from[0][strings.LastIndexByte(from[0], ' ')+1:] // the gateway added the last one
	}
	if c.cfg.Rights != nil {
		if tokens := metadata.ValueFromIncomingContext(ctx, authorizationKey); len(tokens) > 0 {
			err := c.identifyByToken(caller, tokens)
			return caller, err == nil, err
		}
	}
	name, err := certificateName(ctx, p, shared)
	switch {
	case err != nil || name == "":
		return caller, false, err
	case c.cfg.Rights == nil:
		caller.identity.Principal = name
		return caller, true, nil
	}
	caller.identity, err = c.cfg.Rights.AuthenticateCertificate(name)
	return caller, err == nil, err
}

// identifyForwarded takes the caller from the metadata that the forwarding node has set. It refuses
// a principal that this node does not know: if the credentials files of the nodes differ, the
// stricter one counts.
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
	caller.isNode = value(ownCallKey) != ""
	if from := value(addressKey); from != "" {
		caller.address = from
	}
	if c.cfg.Rights != nil && caller.identity.Principal != "" && !c.cfg.Rights.HasPrincipal(caller.identity.Principal) {
		return fmt.Errorf("%s, as node %s says: %w", caller.identity.Principal, caller.via, rights.ErrUnknown)
	}
	return nil
}

// identifyByToken takes the caller from the authorization header.
func (c *Controller) identifyByToken(caller *Caller, values []string) error {
	scheme, secret, ok := strings.Cut(values[0], " ")
	if len(values) != 1 || !ok || !strings.EqualFold(scheme, "Bearer") {
		return errors.New("the authorization is not \"Bearer\" followed by one token")
	}
	id, err := c.cfg.Rights.AuthenticateToken(strings.TrimSpace(secret))
	caller.identity = id
	return err
}

// certificateName returns the name in the client's verified certificate, or "" if it has none. An
// HTTP client has shown its certificate to the gateway, which passes the name on.
func certificateName(ctx context.Context, p *peer.Peer, shared bool) (string, error) {
	if v := metadata.ValueFromIncomingContext(ctx, certificateKey); shared && len(v) == 1 {
		name, err := url.PathUnescape(v[0])
		if err != nil || name == "" {
			return "", errors.New("the certificate does not have exactly one name")
		}
		return name, nil
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.VerifiedChains) == 0 {
		return "", nil
	}
	return certs.Principal(&info.State)
}

// ForwardIdentity puts the caller into the metadata of a call that this node forwards. It replaces
// what the client may have sent under these keys. The token stays here, because the other node does
// not need it.
func ForwardIdentity(ctx context.Context, out metadata.MD, nodeID string) {
	for _, key := range []string{principalKey, addressKey, nodeKey, ownCallKey, certificateKey, forwardedForKey, authorizationKey} {
		out.Delete(key)
	}
	if caller := CallerOf(ctx); caller != nil {
		out.Set(principalKey, url.PathEscape(caller.identity.Principal))
		out.Set(addressKey, url.PathEscape(caller.address))
		out.Set(nodeKey, url.PathEscape(nodeID))
		if caller.isNode {
			out.Set(ownCallKey, "true")
		}
	}
}

// A Client is what a quota applies to. The zero Client is not counted.
type Client struct {
	Principal string
	host      netip.Addr // only without a principal
}

// String names the client in errors and logs.
func (client Client) String() string {
	if client.Principal != "" {
		return "principal " + client.Principal
	}
	return "host " + client.host.String()
}

// countedClient returns the client to which a call counts at this node. A forwarded call counts at
// the node that forwarded it.
func (c *Controller) countedClient(ctx context.Context) Client {
	if IsForwarded(ctx) {
		return Client{}
	}
	return c.clientOf(CallerOf(ctx))
}

// clientOf returns the client of a caller, no matter to which node it is connected.
func (c *Controller) clientOf(a *Caller) Client {
	switch {
	case a == nil:
		return Client{}
	case c.cfg.Rights != nil && a.identity.Principal != "":
		return Client{Principal: a.identity.Principal}
	}
	host, _, err := net.SplitHostPort(a.address)
	if err != nil {
		host = a.address // an address from the gateway has no port
	}
	ip, err := netip.ParseAddr(host)
	if ip = ip.Unmap(); err != nil || ip.IsLoopback() {
		return Client{}
	}
	return Client{host: ip}
}
