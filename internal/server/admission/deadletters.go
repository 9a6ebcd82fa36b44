package admission

import (
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/rights"
)

// A receiver that must acknowledge its elements can also report them as failed, which may move them to the dead-letter
// channel. Such a receiver therefore also needs permission to acquire the dead-letter channel. A caller that replaces
// the retry policy needs the same permission. The name of the dead-letter channel is read from the policy at the time
// of the call. Later changes to the policy or the permissions do not affect the call.

// appendDeadLetter appends the permission to acquire the given channel's dead-letter channel, if it has one.
func (c *Controller) appendDeadLetter(to []Permission, channel string) []Permission {
	return appendChannel(to, c.cfg.Traits(protocol.Object(core.Channel, channel)).Policy.DeadLetter)
}

// appendChannel appends the permission to acquire a channel, unless the name is empty.
func appendChannel(to []Permission, name string) []Permission {
	p := Permission{rights.Acquire, resource(core.Channel, name)}
	if name == "" || slices.Contains(to, p) {
		return to
	}
	return append(to, p)
}

// appendDeadLettersOfOp appends the permissions that an op needs because of stored retry policies.
func (c *Controller) appendDeadLettersOfOp(to []Permission, op *machine.Op) []Permission {
	if op.Type == machine.OpSetPolicy {
		return c.appendDeadLetter(to, op.On.Name)
	}
	for i := range op.Wait.Arms {
		if a := &op.Wait.Arms[i]; a.Ack && a.On.Kind == core.Channel {
			to = c.appendDeadLetter(to, a.On.Name)
		}
	}
	return to
}

// appendDeadLettersOfRequest is like appendDeadLettersOfOp, but for a unary call.
func (c *Controller) appendDeadLettersOfRequest(to []Permission, req any) []Permission {
	switch r := req.(type) {
	case *coordv1.SetRetryPolicyRequest:
		to = c.appendDeadLetter(to, r.GetName())
	case *coordv1.RedriveDeadLetterRequest:
		to = c.appendDeadLetter(to, r.GetName())
	case *coordv1.ListDeadLettersRequest:
		for _, p := range c.appendDeadLetter(nil, r.GetName()) {
			to = append(to, Permission{rights.Read, p.on})
		}
	case *coordv1.ReceiveRequest:
		if r.GetAcknowledge() {
			to = c.appendDeadLetter(to, r.GetName())
		}
	case *coordv1.SelectRequest:
		for _, a := range r.GetArms()[:min(len(r.GetArms()), core.MaxArms)] { // Select rejects calls with more arms
			if a.GetAcknowledge() && a.GetKind() == coordv1.Kind_KIND_CHAN {
				to = c.appendDeadLetter(to, a.GetName())
			}
		}
	}
	return to
}

func retryPolicyPermissions(r *coordv1.SetRetryPolicyRequest) []Permission {
	return appendChannel([]Permission{{rights.Acquire, resource(core.Channel, r.GetName())}}, r.GetPolicy().GetDeadLetter())
}

func redrivePermissions(r *coordv1.RedriveRequest) []Permission {
	return appendChannel([]Permission{{rights.Acquire, resource(core.Channel, r.GetName())}}, r.GetDeadLetter())
}
