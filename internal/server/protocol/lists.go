package protocol

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"coordd.dev/internal/core"
	"coordd.dev/internal/server/replica"
)

// An element of a list can take two bytes on the wire and hundreds in memory. Requests are therefore clipped before
// they are decoded: a list is cut after the first element that proves it invalid. The usual validation then rejects
// the call, or only the op if it is on a stream. A valid request is never changed.

// maxUnclipped is the size up to which a request is decoded as it is. Most requests are far smaller.
const maxUnclipped = 4 << 10

// A listLimit describes what every valid value of a repeated or map field satisfies.
type listLimit struct {
	elements int // at most this many elements

	// elementBytes is the size of the shortest valid element. It is needed only where a count does not bound the
	// whole request, such as for a list that can occur in each op of a frame.
	elementBytes int
}

// limitOf returns the limit of a repeated or map field. The code that uses the field must enforce the same limit.
func limitOf(field protoreflect.FieldDescriptor) listLimit {
	switch field.FullName() {
	case "coord.v1.LockRequest.names", "coord.v1.SelectRequest.arms", "coord.v1.LockAllRequest.arms":
		return listLimit{elements: core.MaxArms}
	case "coord.v1.Wait.arms":
		return listLimit{elements: core.MaxArms, elementBytes: 5} // a kind and a name
	case "coord.v1.Wait.lineage", "coord.v1.CondWait.lineage":
		return listLimit{elements: core.MaxLineage, elementBytes: 4} // a session and a seq
	case "coord.v1.LockRequest.lineage", "coord.v1.SelectRequest.lineage", "coord.v1.LockAllRequest.lineage",
		"coord.v1.AcquireRequest.lineage", "coord.v1.CampaignRequest.lineage", "coord.v1.BeginRequest.lineage",
		"coord.v1.AwaitSignalRequest.lineage":
		return listLimit{elements: core.MaxLineage}
	case "coord.v1.SendAllRequest.elements", "coord.v1.SendAll.elements",
		"coord.v1.AcknowledgeRequest.indexes", "coord.v1.Acknowledge.indexes", "coord.v1.NackRequest.indexes", "coord.v1.Nack.indexes":
		return listLimit{elements: core.MaxBatch}
	case "coord.v1.ReleaseRequest.slots", "coord.v1.ReleaseSlots.slots":
		return listLimit{elements: core.MaxSlots}
	case "coord.v1.Attach.wanted", "coord.v1.Ops.acknowledged":
		return listLimit{elements: maxRanges}
	case "coord.v1.Ops.ops":
		return listLimit{elements: maxOps}
	case "coord.v1.RenewRequest.leases":
		return listLimit{elements: replica.MaxLeases}
	case "coord.v1.Who.metadata":
		return listLimit{elements: core.MaxMetadata / 4} // an entry takes more than four bytes
	case "coord.v1.CheckKeysRequest.ops":
		return listLimit{elements: math.MaxInt, elementBytes: minKeyOpBytes}
	}
	return listLimit{elements: math.MaxInt}
}

// countText formats the length of a list for an error message. Beyond the limit, the exact length is unknown, because the
// list may have been clipped.
func countText(n, limit int) string {
	if n > limit {
		return "more than " + strconv.Itoa(limit)
	}
	return strconv.Itoa(n)
}

// ClipLists returns an encoded request without the elements that follow the point at which a list becomes invalid. It
// does not modify b, and returns b itself if there are none. It uses only the type of request, and fails if b
// is malformed.
func ClipLists(b []byte, request proto.Message) ([]byte, error) {
	if len(b) <= maxUnclipped {
		return b, nil
	}
	var c clipper
	clipped, err := c.message(b, request.ProtoReflect().Descriptor(), 0)
	if err == nil && c.merged != "" && len(clipped) < len(b) {
		// The decoder may discard the earlier occurrence, and with it the elements that make the request invalid.
		return nil, fmt.Errorf("field %s occurs twice in a request with an invalid list", c.merged)
	}
	return clipped, err
}

// A clipper holds the state of ClipLists.
type clipper struct {
	tallies []tally               // a stack, with one section for each list element that is being read
	merged  protoreflect.FullName // a singular message field that occurred twice, if any
}

// A tally counts the occurrences of a field. The decoder merges the occurrences of a singular message field, so the
// lists in them share a tally.
type tally struct {
	field   protoreflect.FieldDescriptor
	limit   listLimit
	n       int
	invalid bool // the list is already invalid
}

// tallyOf returns a field's tally in the section that begins at base. The result is valid until the next call.
func (c *clipper) tallyOf(field protoreflect.FieldDescriptor, base int) *tally {
	for i := base; i < len(c.tallies); i++ {
		if c.tallies[i].field == field {
			return &c.tallies[i]
		}
	}
	c.tallies = append(c.tallies, tally{field: field, limit: limitOf(field)})
	return &c.tallies[len(c.tallies)-1]
}

// message clips an encoded message. Its recursion is bounded, because no request type contains itself.
func (c *clipper) message(b []byte, message protoreflect.MessageDescriptor, base int) ([]byte, error) {
	var out []byte // nil until something is removed
	for rest, fields := b, message.Fields(); len(rest) > 0; {
		number, wireType, n := protowire.ConsumeField(rest)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		kept, err := c.field(rest[:n], fields.ByNumber(number), wireType, base)
		if err != nil {
			return nil, err
		}
		if out == nil && len(kept) < n {
			out = append([]byte{}, b[:len(b)-len(rest)]...)
		}
		if out != nil {
			out = append(out, kept...)
		}
		rest = rest[n:]
	}
	if out == nil {
		return b, nil
	}
	return out, nil
}

// field clips one well-formed occurrence of a field, including its tag. The descriptor is nil for an unknown field.
func (c *clipper) field(b []byte, field protoreflect.FieldDescriptor, wireType protowire.Type, base int) ([]byte, error) {
	if field == nil {
		return b, nil
	}
	repeated, nested := field.Cardinality() == protoreflect.Repeated, field.Message()
	if !repeated && nested == nil || wireType != protowire.BytesType && (wireType != protowire.VarintType || !field.IsPacked()) {
		return b, nil // not a list and not a message; a wrong wire type makes it an unknown field
	}
	_, _, tagBytes := protowire.ConsumeTag(b)
	value := b[tagBytes:]
	if wireType == protowire.BytesType {
		value, _ = protowire.ConsumeBytes(value)
	}
	kept, err := value, error(nil)
	switch t := c.tallyOf(field, base); {
	case t.invalid:
		return nil, nil
	case !repeated:
		if t.n++; t.n > 1 {
			c.merged = field.FullName()
		}
		kept, err = c.message(value, nested, base)
	case field.IsPacked():
		kept = t.addVarints(value)
	default:
		t.n++
		if t.invalid = t.n > t.limit.elements || len(value) < t.limit.elementBytes; nested != nil {
			section := len(c.tallies)
			kept, err = c.message(value, nested, section)
			c.tallies = c.tallies[:section]
		}
	}
	if err != nil || len(kept) == len(value) {
		return b, err
	}
	return protowire.AppendBytes(slices.Clone(b[:tagBytes]), kept), nil
}

// addVarints counts the numbers in a packed list, and returns those to keep.
func (t *tally) addVarints(b []byte) []byte {
	for i, c := range b {
		if c < 0x80 { // the last byte of a number
			if t.n++; t.n > t.limit.elements {
				t.invalid = true
				return b[:i+1]
			}
		}
	}
	return b
}
