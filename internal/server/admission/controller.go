package admission

import (
	"context"
	"errors"
	"log/slog"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/rights"
)

// Config configures a Controller.
type Config struct {
	Rights         *rights.Rights // nil disables access control
	Audit          *audit.Log     // nil disables the audit log
	Quota          Quota          // per client
	Logger         *slog.Logger
	MachineVersion func() uint64                     // returns the current cluster version
	Traits         func(core.Object) core.Properties // looks up an object in this node's state
	Ledger         func() *quota.Ledger              // returns a copy of this node's ledger
	Forecast       func(s core.SessionID, request string, op *machine.Op) machine.Forecast
	Capacity       *capacity.Guard
	Refusals       *telemetry.Refusals

	// ReclaimWatchBuffers is called when a watch is rejected for capacity. It must not block.
	ReclaimWatchBuffers func(resuming bool)
}

// A Controller decides which client calls this node admits.
type Controller struct {
	cfg     Config
	methods map[string]MethodRule // by full method name; never changed
	quotas  *quotaTable
	pacer   pacer
	gateway *connection // counts direct calls, which have no gRPC connection
}

// New returns a Controller. It starts no goroutines and need not be closed.
func New(cfg Config) *Controller {
	cfg.Quota = cfg.Quota.withDefaults()
	return &Controller{
		cfg: cfg, methods: methodRules(), quotas: newQuotaTable(cfg.Quota, cfg.Logger, cfg.Refusals),
		gateway: newConnection(false, max(maxGatewayCalls, 2*int64(cfg.Quota.Calls))), pacer: newPacer(),
	}
}

// Admit authenticates the caller. It runs on the node that the client is connected to. If the method
// requires authentication, Admit rejects anonymous callers. It returns the method's permission rule
// and a context that carries the Caller.
func (c *Controller) Admit(ctx context.Context, method string) (context.Context, MethodRule, error) {
	rule, ok := c.methods[method]
	if !ok {
		c.cfg.Logger.ErrorContext(ctx, "rejected a call to a method that has no permission rule", "method", method)
		return ctx, rule, apierror.New(coordv1.Reason_REASON_FORBIDDEN, method, "no caller may use this method in this version", "use another method", nil)
	}
	caller, known, err := c.identify(ctx)
	ctx = context.WithValue(ctx, callerKey{}, caller)
	switch {
	case rule.public:
		return ctx, rule, nil
	case err != nil:
		return ctx, rule, c.unauthenticated(caller, method, err)
	case !known && c.cfg.Rights != nil:
		return ctx, rule, c.unauthenticated(caller, method, errNoCredentials)
	case rule.nodesOnly && !caller.isNode:
		return ctx, rule, errNodesOnly(path.Base(method))
	case method == coordv1.InspectService_CheckRight_FullMethodName && !IsForwarded(ctx):
		caller.mapping = protocol.Clip(caller.identity.Mapping(), maxReasonBytes)
	}
	return ctx, rule, nil
}

var errNoCredentials = errors.New("no credentials")

// unauthenticated records an authentication failure in the audit log and returns the error for the
// client.
func (c *Controller) unauthenticated(caller *Caller, method string, cause error) error {
	// Do not audit the anonymous Status call that a follower makes to find out whether this node has access
	// control.
	if !caller.isNode || method != coordv1.ClusterService_Status_FullMethodName {
		c.record(caller, method, Permission{}, audit.Unauthenticated, cause.Error(), 0)
	}
	hint := "use a token or certificate listed in the credentials file"
	switch _, isJWT := errors.AsType[*oidc.Error](cause); {
	case errors.Is(cause, oidc.ErrUnavailable):
		return apierror.Unverifiable(path.Base(method), cause.Error())
	case isJWT && errors.Is(cause, oidc.ErrExpired):
		hint = "obtain a new token from the issuer"
	case isJWT:
		hint = "compare the token with the issuers and workloads in the credentials file"
	}
	return apierror.New(coordv1.Reason_REASON_UNAUTHENTICATED, path.Base(method), cause.Error(), hint, nil)
}

// permit checks that the caller has the required permissions, and returns an error if not.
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

// PermitForwarding applies this node's rules to a call that the leader will serve. It audits only denials, because
// the leader audits the calls that reach it.
func (c *Controller) PermitForwarding(ctx context.Context, method string, rule MethodRule, req any) error {
	if c.cfg.Rights == nil {
		return nil
	}
	_, err := c.permit(ctx, method, rule, req)
	return err
}

// forbidden records a permission denial in the audit log and returns the error for the client.
func (c *Controller) forbidden(caller *Caller, method string, n Permission, why string) error {
	c.record(caller, method, n, audit.Refused, why, 0)
	return apierror.New(coordv1.Reason_REASON_FORBIDDEN, path.Base(method), why, "ask the administrator of the credentials file", nil)
}

// missingPermission returns the first permission that the caller lacks and the reason why it was
// denied. The reason is empty if the caller has every permission or if access control is disabled.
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

// Serve calls handler if the caller has the required permissions, and records the call in the audit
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

// served writes the audit entry for a call that passed the permission check. The entry does not imply
// that the call succeeded, because the handler might have rejected it for another reason.
func (c *Controller) served(ctx context.Context, method string, rule MethodRule, permissions []Permission, response any, err error) {
	if c.cfg.Audit == nil {
		return
	}
	caller, why := CallerOf(ctx), ""
	if err != nil {
		why = status.Convert(err).Message()
	}
	if rpcerror.ReasonOf(err) == coordv1.Reason_REASON_NOT_YOURS {
		c.record(caller, method, Permission{}, audit.Refused, why, 0)
		return
	}
	if opened, ok := response.(*coordv1.OpenSessionResponse); rule.opensSession && err == nil && ok {
		c.RecordOpening(caller, method, core.SessionID(opened.GetLease().GetSessionId()), caller.index.Load())
	}
	if !rule.alwaysAudited {
		permissions = c.audited(permissions)
	}
	c.RecordAllowed(caller, method, permissions, why, caller.index.Load())
}

// audited returns the permissions that should be recorded in the audit log. By default, only admin
// permissions are recorded.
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
		Principal: caller.identity.Principal, Workload: caller.identity.Workload, Address: caller.address, Via: caller.via, Method: method,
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

// maxReasonBytes limits the length of a reason in the audit log, because reasons may quote
// client-supplied names.
const maxReasonBytes = 1024
