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

// Limits on a whole call or frame. The state machine enforces the per-op limits.
const (
	maxOps     = 16 << 10          // per frame
	maxRanges  = machine.MaxWanted // enough even if each range covers a single seq
	SecretSize = 16
	traceSize  = 25 // trace id, span id, flags
)

// maxUnsplit limits the encoded size of a select or an Attach. These cannot be split, so each must fit
// in a single log entry. The limit keeps that entry below etcd's maximum of 1.5 MiB, but is high enough
// for everything that the clients and the JSON API can send.
const maxUnsplit = 1_300 << 10

// CheckSelectSize rejects a select that is too large for the named engine. Only etcd has a limit.
func CheckSelectSize(action, engine string, op *machine.Op) error {
	if len(op.Wait.Arms) <= 1 || engine != "etcd" {
		return nil
	}
	return CheckSize(action, "the call", op.SizeBound(), maxUnsplit)
}

// RestrictSelects replaces the ops that CheckSelectSize rejects with invalid ones.
func RestrictSelects(f *machine.Frame, engine string) {
	for i := range f.Ops {
		if op := &f.Ops[i]; CheckSelectSize("", engine, op) != nil {
			*op = invalidOp(op.Seq)
		}
	}
}

// Placeholders for enum values that this version does not recognize. The state machine rejects them.
const (
	UnknownKind   core.Kind   = 0
	unknownCommit core.Commit = 255
	unknownSide   core.Side   = 255
)

// ParseAttach validates an Attach frame and converts it to a command.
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
		return nil, apierror.Invalid("attach", fmt.Sprintf("secret has %d bytes, but must have exactly %d", n, SecretSize), "use random bytes")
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
		return nil, apierror.Invalid("attach", fmt.Sprintf("replaces_secret has %d bytes, but must have exactly %d", n, SecretSize), "use the secret of the session being replaced")
	}
	var err error
	if out.Wanted, err = parseRanges("wanted", a.GetWanted()); err != nil {
		return nil, err
	}
	if err := CheckSize("attach", "wanted", len(machine.AppendCommand(nil, out)), maxUnsplit); err != nil {
		return nil, err
	}
	if out.Session == 0 {
		out.TTL, out.Metadata, err = ParseTerms("attach", a.GetTtl(), a.GetWho())
	}
	return out, err
}

// ParseTerms validates and converts a new session's TTL and client description.
func ParseTerms(action string, lease *durationpb.Duration, who *coordv1.Who) (ttl int64, encoded string, err error) {
	ttl = Nanos(lease)
	if ttl < machine.MinTTL || ttl > machine.MaxTTL {
		return 0, "", apierror.Invalid(action, fmt.Sprintf("ttl is %v", lease.AsDuration()),
			fmt.Sprintf("choose a value from %v to %v", time.Duration(machine.MinTTL), time.Duration(machine.MaxTTL)))
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(who)
	if err != nil {
		return 0, "", apierror.Invalid(action, fmt.Sprintf("who: %v", err), "correct it")
	}
	if len(b) > core.MaxMetadata {
		return 0, "", apierror.Invalid(action, fmt.Sprintf("the who field has more than the allowed %d bytes", core.MaxMetadata), "shorten it")
	}
	return ttl, string(b), nil
}

// WithPrincipal sets the principal in an encoded client description (Who), overwriting whatever the
// client claimed. If the description becomes too large, other fields are shortened or dropped,
// starting with the longest.
func WithPrincipal(encoded, principal string) string {
	if PrincipalOf(encoded) == principal {
		return encoded
	}
	given := DecodeWho(encoded)
	// Truncate the principal, because a name taken from a certificate can be arbitrarily long.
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

// CheckMaxTTL rejects a new session whose TTL exceeds the operator's limit. A limit of 0 allows any
// TTL.
func CheckMaxTTL(action string, ttl int64, limit time.Duration) error {
	if limit == 0 || ttl <= int64(limit) {
		return nil
	}
	return apierror.Invalid(action, fmt.Sprintf("ttl is %v", time.Duration(ttl)), fmt.Sprintf("choose at most %v (the server's --max-ttl)", limit))
}

// HashSecret returns the hash that the log stores in place of a secret.
func HashSecret(secret []byte) machine.Secret {
	sum := sha256.Sum256(secret)
	return machine.Secret(sum[:len(machine.Secret{})])
}

func parseRanges(field string, in []*coordv1.SeqRange) ([]machine.Range, error) {
	if len(in) == 0 {
		return nil, nil
	}
	if len(in) > maxRanges {
		return nil, apierror.Invalid(field, fmt.Sprintf("there are more than the allowed %d ranges", maxRanges), "merge adjacent ranges")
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

// A FrameParser converts frames to commands. It uses preallocated memory for the common case of a
// frame with a single op. The zero value is ready to use.
type FrameParser struct {
	frame machine.Frame
	op    [1]machine.Op
	arm   [1]core.Arm
}

// Parse converts a frame of ops from a session stream. It returns an error only if the frame as a
// whole is malformed. The result is valid until the next call to Parse. Pass it to [RestrictFrame]
// before proposing it.
func (p *FrameParser) Parse(session core.SessionID, epoch uint64, in *coordv1.Ops) (*machine.Frame, error) {
	if len(in.GetOps()) > maxOps {
		return nil, apierror.Invalid("frame", fmt.Sprintf("the frame has more than the allowed %d ops", maxOps), "send the rest in another frame")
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

// OpUrgency returns Urgent if an op does not acquire anything, for example if it releases a lock. Even
// an overloaded log accepts urgent ops (rule H1).
func OpUrgency(op *machine.Op) raftstore.Urgency {
	switch op.Type {
	case machine.OpEnd, machine.OpRelease, machine.OpNoop, machine.OpLeave, machine.OpAck, machine.OpClose,
		machine.OpReleaseSlots, machine.OpNack, machine.OpDelete, machine.OpComplete, machine.OpTransfer:
		return raftstore.Urgent
	case machine.OpMap:
		if op.MapOp.Verb.Deletes() {
			return raftstore.Urgent
		}
	case machine.OpLimiter:
		if l := op.LimiterOp; l.Verb == machine.LimiterCancel || l.Verb == machine.LimiterAdjust && l.Tokens <= 0 {
			return raftstore.Urgent
		}
	case machine.OpKey: // extending a key is equivalent to renewing a lease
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

// ParseKind converts an object kind. It returns UnknownKind if this version does not recognize k.
func ParseKind(k coordv1.Kind) core.Kind {
	if k <= coordv1.Kind_KIND_UNSPECIFIED || k > coordv1.Kind(core.NumKinds) {
		return UnknownKind
	}
	return core.Kind(k) // the two enums have the same values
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

// Clip truncates s to limit+1 bytes, so that an oversized value takes little space in the log. The
// extra byte ensures that the state machine still rejects the value as too long.
func Clip(s string, limit int) string { return s[:min(len(s), limit+1)] }

// clipBytes is like Clip for a byte slice.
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

// CommandSize estimates a command's encoded size, for preallocating a buffer. The estimate is large
// enough that the buffer rarely has to grow, but small enough that little memory is wasted while the
// log retains the buffer.
func CommandSize(c machine.Command) int {
	const head, op, arm, rng, slot = 64, 16, 16, 8, 3
	switch c := c.(type) {
	case *machine.Frame:
		n := head + len(c.Acked)*rng + len(c.Ops)*op
		for i := range c.Ops {
			n += len(c.Ops[i].On.Name) + len(c.Ops[i].Wait.Note) + len(c.Ops[i].Wait.Group) +
				len(c.Ops[i].Value) + len(c.Ops[i].Slots)*slot
			if c.Ops[i].Batch != nil {
				n += c.Ops[i].SizeBound()
			}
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
