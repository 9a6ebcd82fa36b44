package protocol

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/raftstore"
)

// Limits of a call or frame as a whole. The machine enforces the limits of each op.
const (
	maxOps     = 16 << 10          // of a frame
	maxRanges  = machine.MaxWanted // enough if each has a single seq
	SecretSize = 16
	traceSize  = 25 // trace id, span id, flags
)

// Values for kinds, commits and sides that this version does not know. The machine refuses them.
const (
	UnknownKind   core.Kind   = 0
	unknownCommit core.Commit = 255
	unknownSide   core.Side   = 255
)

// ParseAttach converts an Attach frame, or returns an error that says what is wrong with it.
func ParseAttach(a *coordv1.Attach) (*machine.Attach, error) {
	out := &machine.Attach{
		Session:        core.SessionID(a.GetSessionId()),
		Instance:       a.GetInstance(),
		Epoch:          a.GetEpoch(),
		Replaces:       core.SessionID(a.GetReplacesId()),
		Secret:         HashSecret(a.GetSecret()),
		ReplacesSecret: HashSecret(a.GetReplacesSecret()),
	}
	if n := len(a.GetSecret()); n != SecretSize {
		return nil, apierror.Invalid("attach", fmt.Sprintf("secret has %d bytes, not %d", n, SecretSize), "use random bytes")
	}
	if out.Instance == 0 {
		return nil, apierror.Invalid("attach", "instance is 0", "use a random number")
	}
	if out.Epoch == 0 {
		return nil, apierror.Invalid("attach", "epoch is 0", "start at 1 and increase it with each Attach")
	}
	if out.Session != 0 && out.Replaces != 0 {
		return nil, apierror.Invalid("attach", "session_id and replaces_id are both set", "set only one of them")
	}
	if n := len(a.GetReplacesSecret()); out.Replaces != 0 && n != SecretSize {
		return nil, apierror.Invalid("attach", fmt.Sprintf("replaces_secret has %d bytes, not %d", n, SecretSize), "use the secret of the session being replaced")
	}
	var err error
	if out.Wanted, err = parseRanges("wanted", a.GetWanted()); err != nil {
		return nil, err
	}
	if out.Session == 0 {
		err = openingOf(a, out)
	}
	return out, err
}

// openingOf converts what only a new session has.
func openingOf(a *coordv1.Attach, out *machine.Attach) error {
	var err error
	out.TTL, out.Metadata, err = ParseTerms("attach", a.GetTtl(), a.GetWho())
	return err
}

// ParseTerms converts the TTL and the description of the client, which only a new session has.
func ParseTerms(action string, lease *durationpb.Duration, who *coordv1.Who) (ttl int64, encoded string, err error) {
	ttl = Nanos(lease)
	if ttl < machine.MinTTL || ttl > machine.MaxTTL {
		return 0, "", apierror.Invalid(action, fmt.Sprintf("ttl is %v", lease.AsDuration()),
			fmt.Sprintf("choose %v to %v", time.Duration(machine.MinTTL), time.Duration(machine.MaxTTL)))
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(who)
	if err != nil {
		return 0, "", apierror.Invalid(action, fmt.Sprintf("who: %v", err), "correct it")
	}
	if len(b) > core.MaxMetadata {
		return 0, "", apierror.Invalid(action, fmt.Sprintf("who has %d bytes, more than the allowed %d", len(b), core.MaxMetadata), "shorten it")
	}
	return ttl, string(b), nil
}

// WithPrincipal returns an encoded Who with this principal in place of what the client has claimed. If the result
// would be too large, the longest other texts give way.
func WithPrincipal(encoded, principal string) string {
	if PrincipalOf(encoded) == principal {
		return encoded
	}
	given := DecodeWho(encoded)
	// The name in a certificate has no limit of its own.
	who := &coordv1.Who{Name: given.GetName(), Metadata: given.GetMetadata(), Principal: strings.ToValidUTF8(Clip(principal, core.MaxName), "")}
	size := func(key string) int { return len(key) + len(who.GetMetadata()[key]) }
	keys := slices.SortedFunc(maps.Keys(who.GetMetadata()), func(a, b string) int { return cmp.Or(size(b)-size(a), cmp.Compare(a, b)) })
	for proto.Size(who) > core.MaxMetadata {
		if name := who.GetName(); len(keys) == 0 || len(name) > size(keys[0]) {
			who.Name = strings.ToValidUTF8(name[:len(name)/2], "")
			continue
		}
		delete(who.GetMetadata(), keys[0])
		keys = keys[1:]
	}
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(who) // fails only for invalid UTF-8
	return string(b)
}

// CheckMaxTTL refuses to open a session with a longer lease than the operator allows. A most of 0
// allows every lease.
func CheckMaxTTL(action string, ttl int64, most time.Duration) error {
	if most == 0 || ttl <= int64(most) {
		return nil
	}
	return apierror.Invalid(action, fmt.Sprintf("ttl is %v", time.Duration(ttl)), fmt.Sprintf("choose at most %v, the server's --max-ttl", most))
}

// HashSecret returns the form in which the log has a secret.
func HashSecret(secret []byte) machine.Secret {
	sum := sha256.Sum256(secret)
	return machine.Secret(sum[:len(machine.Secret{})])
}

func parseRanges(field string, in []*coordv1.SeqRange) ([]machine.Range, error) {
	if len(in) == 0 {
		return nil, nil
	}
	if len(in) > maxRanges {
		return nil, apierror.Invalid(field, fmt.Sprintf("there are %d ranges, more than the allowed %d", len(in), maxRanges), "merge adjacent ranges")
	}
	out := make([]machine.Range, len(in))
	last := uint64(0)
	for i, r := range in {
		first, end := r.GetFirst(), r.GetLast()
		if first <= last || end < first {
			return nil, apierror.Invalid(field, fmt.Sprintf("range %d to %d is empty, or does not begin after %d", first, end, last),
				"sort and merge the ranges")
		}
		out[i], last = machine.Range{First: core.Seq(first), Last: core.Seq(end)}, end
	}
	return out, nil
}

// A FrameParser has the memory for a frame with one op, as most frames are. The zero value is ready for use.
type FrameParser struct {
	frame machine.Frame
	op    [1]machine.Op
	arm   [1]core.Arm
}

// Parse converts the ops of a session's stream. It returns an error only if the frame makes no sense as a whole.
// The frame is valid until p changes. Call RestrictFrame before it is proposed.
func (p *FrameParser) Parse(session core.SessionID, epoch uint64, in *coordv1.Ops) (*machine.Frame, error) {
	if n := len(in.GetOps()); n > maxOps {
		return nil, apierror.Invalid("frame", fmt.Sprintf("the frame has %d ops, more than the allowed %d", n, maxOps), "send the rest in another frame")
	}
	acked, err := parseRanges("acknowledged", in.GetAcknowledged())
	if err != nil {
		return nil, err
	}
	*p = FrameParser{frame: machine.Frame{Session: session, Epoch: epoch, Acked: acked}}
	out := &p.frame
	if len(in.GetOps()) == 0 {
		return out, nil
	}
	arms := slices.Grow(p.arm[:0], countArms(in.GetOps())) // at most one allocation for all ops
	out.Ops = slices.Grow(p.op[:0], len(in.GetOps()))[:len(in.GetOps())]
	for i, op := range in.GetOps() {
		arms = parseOp(&out.Ops[i], op, arms)
	}
	return out, nil
}

func countArms(ops []*coordv1.Op) int {
	n := 0
	for _, op := range ops {
		n += min(len(op.GetWait().GetArms()), core.MaxArms+1)
		if op.GetCondWait() != nil {
			n++
		}
	}
	return n
}

// FrameUrgency returns Urgent if all ops of a frame are urgent.
func FrameUrgency(f *machine.Frame) raftstore.Urgency {
	for i := range f.Ops {
		if OpUrgency(&f.Ops[i]) == raftstore.Ordinary {
			return raftstore.Ordinary
		}
	}
	return raftstore.Urgent
}

// OpUrgency returns Urgent for ops that release something or take nothing. The log never refuses
// them because of load (rule H1).
func OpUrgency(op *machine.Op) raftstore.Urgency {
	switch op.Type {
	case machine.OpEnd, machine.OpRelease, machine.OpNoop, machine.OpLeave, machine.OpAck, machine.OpClose,
		machine.OpReleaseSlots, machine.OpNack, machine.OpDelete:
		return raftstore.Urgent
	case machine.OpMap:
		if op.MapOp.Verb.Deletes() {
			return raftstore.Urgent
		}
	case machine.OpLimiter:
		if l := op.LimiterOp; l.Verb == machine.LimiterCancel || l.Verb == machine.LimiterAdjust && l.Tokens <= 0 {
			return raftstore.Urgent
		}
	case machine.OpKey: // an extension is the renewal of a key
		if v := op.KeyOp.Verb; v != keyop.Take && v != keyop.Read {
			return raftstore.Urgent
		}
	case machine.OpAdd:
		if op.N <= 0 {
			return raftstore.Urgent
		}
	default:
	}
	return raftstore.Ordinary
}

// ParseKind returns UnknownKind for a kind that this version does not know.
func ParseKind(k coordv1.Kind) core.Kind {
	if k <= coordv1.Kind_KIND_UNSPECIFIED || k > coordv1.Kind(core.NumKinds) {
		return UnknownKind
	}
	return core.Kind(k) // both have the same values
}

func parseCommit(c coordv1.Commit) core.Commit {
	switch c {
	case coordv1.Commit_COMMIT_UNSPECIFIED, coordv1.Commit_COMMIT_ANY:
		return core.CommitAny
	case coordv1.Commit_COMMIT_FIRST:
		return core.CommitFirst
	case coordv1.Commit_COMMIT_ALL:
		return core.CommitAll
	default:
		return unknownCommit
	}
}

// Clip cuts s one byte after limit. It is still too long, so that the machine refuses it, but takes
// little space in the log.
func Clip(s string, limit int) string { return s[:min(len(s), limit+1)] }

// clipBytes is Clip for bytes.
func clipBytes(b []byte, limit int) string { return string(b[:min(len(b), limit+1)]) }

// Nanos returns a duration in nanoseconds, or -1 if it is malformed. No field allows -1.
func Nanos(d *durationpb.Duration) int64 {
	if d == nil {
		return 0
	}
	if !d.IsValid() {
		return -1
	}
	return int64(d.AsDuration())
}

// CommandSize estimates the encoded size of a command, so that its buffer neither grows nor wastes
// memory while the log keeps it.
func CommandSize(c machine.Command) int {
	const head, op, arm, rng, slot = 64, 16, 16, 8, 3
	switch c := c.(type) {
	case *machine.Frame:
		n := head + len(c.Acked)*rng + len(c.Ops)*op
		for i := range c.Ops {
			n += len(c.Ops[i].On.Name) + len(c.Ops[i].Wait.Note) + len(c.Ops[i].Wait.Group) +
				len(c.Ops[i].Value) + len(c.Ops[i].Slots)*slot
			if k := c.Ops[i].KeyOp; k != nil {
				n += head + len(k.Names)*head + len(k.Compare) + len(k.Value) + len(k.Metadata)
			}
			for j := range c.Ops[i].Wait.Arms {
				n += arm + len(c.Ops[i].Wait.Arms[j].On.Name)
			}
		}
		return n
	case *machine.Attach:
		return 2*head + len(c.Metadata) + len(c.Wanted)*rng
	default:
		return head
	}
}
