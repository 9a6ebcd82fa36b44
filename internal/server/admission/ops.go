package admission

import (
	"context"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/rights"
)

// PermitOps checks the caller's permissions for each op in a frame. It replaces each forbidden op with
// one that the state machine rejects, and passes the reason to the refused callback. The op cannot
// simply be dropped, because a session's seqs must have no gaps. If the op is a retry, the state
// machine still returns the original result.
//
// PermitOps returns the permissions to record in the audit log once the frame has a log index.
func (c *Controller) PermitOps(caller *Caller, f *machine.Frame, refused func(core.Seq, string)) (allowed []Permission) {
	for i := range f.Ops {
		if op := &f.Ops[i]; op.Type == machine.OpKey && (caller == nil || !caller.isNode) {
			*op = c.refusedOp(op.Seq)
		}
	}
	if c.cfg.Rights == nil && c.cfg.Audit == nil {
		return nil
	}
	var room [4]Permission
	for i := range f.Ops {
		op := &f.Ops[i]
		permissions := c.appendDeadLettersOfOp(opPermissions(room[:0], op), op)
		if n, why := c.missingPermission(caller, permissions); why != "" {
			c.record(caller, coordv1.SessionService_Attach_FullMethodName, *n, audit.Refused, why, 0)
			refused(op.Seq, why)
			*op = c.refusedOp(op.Seq)
			continue
		}
		if c.cfg.Audit == nil {
			continue
		}
		if op.Type != machine.OpRedrive { // a redrive is always audited, as in served
			permissions = c.audited(permissions)
		}
		allowed = append(allowed, permissions...)
	}
	return allowed
}

// refusedOp returns the replacement for a forbidden op. Until all nodes support OpRefuse, it returns
// an invalid op, which the state machine also rejects.
func (c *Controller) refusedOp(seq core.Seq) machine.Op {
	if c.cfg.MachineVersion() < machine.VersionOfOpRefuse {
		return machine.Op{Seq: seq, Type: machine.OpResize}
	}
	return machine.Op{Seq: seq, Type: machine.OpRefuse}
}

// isHidden reports whether an object's name must be hidden from the caller, which is the case if the
// caller may neither read nor acquire the object.
func (c *Controller) isHidden(caller *Caller, on core.Object) bool {
	if c.cfg.Rights == nil || caller == nil || on == (core.Object{}) {
		return false
	}
	resource := rights.Resource{Kind: rights.Kind(on.Kind), Name: on.Name}
	for _, verb := range []rights.Verb{rights.Read, rights.Acquire} {
		if ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, verb, resource); ok {
			return false
		}
	}
	return true
}

// MayRead reports whether the caller may read an object.
func (c *Controller) MayRead(ctx context.Context, on core.Object) bool {
	caller := CallerOf(ctx)
	if c.cfg.Rights == nil || caller == nil {
		return true
	}
	ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, rights.Read, resource(on.Kind, on.Name))
	return ok
}

// HiddenKinds returns the kinds to omit from a response that covers a prefix. An optional kind is
// omitted unless the caller may read all of its objects under the prefix.
func (c *Controller) HiddenKinds(ctx context.Context, prefix string) (hidden []core.Kind) {
	caller := CallerOf(ctx)
	if c.cfg.Rights == nil || caller == nil {
		return nil
	}
	for k := range core.Kinds() {
		if !k.Optional() {
			continue
		}
		if ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, rights.Read, withPrefix(coordv1.Kind(k), prefix)); !ok {
			hidden = append(hidden, k)
		}
	}
	return hidden
}

// Redact removes from a deadlock cycle whatever the caller may not see: the kind, name and site of
// each hidden object, and the note of the call waiting for it. All waiters remain in the cycle, so
// that the caller knows whom to contact.
func (c *Controller) Redact(caller *Caller, cycle []machine.CycleWait) []machine.CycleWait {
	if c.cfg.Rights == nil || len(cycle) == 0 {
		return cycle
	}
	cycle = slices.Clone(cycle) // the machine owns the original
	for i := range cycle {
		w := &cycle[i]
		if c.isHidden(caller, w.Wants.On) {
			w.Wants, w.Note = machine.ObjectRef{}, ""
		}
		w.Holds = slices.Clone(w.Holds)
		for k := range w.Holds {
			if c.isHidden(caller, w.Holds[k].On) {
				w.Holds[k] = machine.ObjectRef{}
			}
		}
	}
	return cycle
}
