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
// a placeholder and reports the reason through the callback. The state machine later rejects the
// placeholder. The op cannot simply be dropped, because a session's sequence numbers must have no
// gaps.
//
// A client might resend an op that was applied before the client lost its permission. In that case,
// the state machine recognizes the sequence number and returns the original result.
//
// PermitOps returns the permissions that need auditing. They are recorded later, when the frame's log
// index is known.
func (c *Controller) PermitOps(caller *Caller, f *machine.Frame, refused func(core.Seq, string)) (allowed []Permission) {
	for i := range f.Ops {
		if op := &f.Ops[i]; op.Type == machine.OpKey && (caller == nil || !caller.isNode) {
			*op = machine.Op{Seq: op.Seq, Type: machine.OpRefuse}
		}
	}
	if c.cfg.Rights == nil && c.cfg.Audit == nil {
		return nil
	}
	var room [4]Permission
	for i := range f.Ops {
		op := &f.Ops[i]
		permissions := c.appendDeadLettersOfOp(opPermissions(room[:0], op), op)
		n, why := c.missingPermission(caller, permissions)
		if op.Type == machine.OpKey {
			n, why = c.PermitKeyOp(caller, op.KeyOp)
		}
		if why != "" {
			c.record(caller, coordv1.SessionService_Attach_FullMethodName, *n, audit.Refused, why, 0)
			refused(op.Seq, why)
			*op = machine.Op{Seq: op.Seq, Type: machine.OpRefuse}
			continue
		}
		if c.cfg.Audit == nil {
			continue
		}
		if op.Type != machine.OpRedrive { // a redrive is always audited; see MethodRule.alwaysAudited
			permissions = c.audited(permissions)
		}
		allowed = append(allowed, permissions...)
	}
	return allowed
}

// isHidden reports whether an object's name must be hidden from the caller. The name is visible only
// to callers with read or acquire permission on the object.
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
	return c.may(ctx, rights.Read, on)
}

// MayAcquire reports whether the caller may acquire an object, which includes receiving from a channel.
func (c *Controller) MayAcquire(ctx context.Context, on core.Object) bool {
	return c.may(ctx, rights.Acquire, on)
}

func (c *Controller) may(ctx context.Context, verb rights.Verb, on core.Object) bool {
	caller := CallerOf(ctx)
	if c.cfg.Rights == nil || caller == nil {
		return true
	}
	ok, _ := c.cfg.Rights.Authorize(caller.identity.Principal, verb, resource(on.Kind, on.Name))
	return ok
}

// HiddenKinds returns the object kinds to omit from the results of a prefix query. A kind is omitted
// if it is optional (see core.Kind.Optional) and the caller lacks permission to read it under the
// prefix. The query skips such kinds instead of failing, because the credentials file might have been
// written before they were introduced.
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

// Redact hides the parts of a deadlock cycle that the caller is not allowed to see. For each hidden
// object, it removes the kind, the name, the source location and the waiting call's note. The waiters
// themselves remain visible, so that the caller knows whom to contact.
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
