package machine

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
	"coordd.dev/table"
)

// The preview of a bulk deletion computes a fingerprint for each object that it counts, based on the object's name and
// contents. A step deletes an object only if its fingerprint is unchanged. It therefore skips objects that were in use
// during the preview, and those that have been created or modified since.

// FingerprintSize is the length of a fingerprint in bytes. With 100,000 previewed objects, the probability that another
// object matches one of them is below 1 in 10^11.
const FingerprintSize = 7

// DeleteListed deletes each listed object atomically, unless the object is in use or its fingerprint has changed.
type DeleteListed struct{ Objects []ListedObject }

// A ListedObject is an object with its fingerprint at the time of the preview.
type ListedObject struct {
	On          core.Object
	Fingerprint string // empty if the object is in use
}

func (*DeleteListed) command() {}

// A Deletable is a candidate for DeleteListed.
type Deletable struct {
	ListedObject
	Steps float64 // the work of deleting it, as a fraction of one step
}

// Deletable yields the objects of a stored kind whose names begin with prefix, in order.
func (v view) Deletable(from core.Object, prefix string) iter.Seq[Deletable] {
	return func(yield func(Deletable) bool) {
		for on := range v.m.objects(from.Kind).Objects(from) {
			steps := float64(recordBytes+v.m.deleteWork(on)) / stepBytes
			if !strings.HasPrefix(on.Name, prefix) || !yield(Deletable{ListedObject{on, v.m.fingerprint(on)}, steps}) {
				return
			}
		}
	}
}

func (m *Machine) deleteListed(c *DeleteListed) (r StepResult) {
	for _, o := range c.Objects {
		switch {
		case m.version < core.VersionOfExactCleanup || !o.On.Kind.Stored() || !m.exists(o.On):
		case o.Fingerprint == "" || o.Fingerprint != m.fingerprint(o.On):
			r.Left++
		default:
			m.remove(core.ID{}, o.On)
			r.Removed++
		}
	}
	return r
}

// fingerprint returns an object's fingerprint, or "" if the object is in use. It affects the result of DeleteListed, so
// changing it requires a new state machine version.
func (m *Machine) fingerprint(on core.Object) string {
	if m.inUse(on) {
		return ""
	}
	t := m.Traits(on)
	b := wire.AppendInt(wire.AppendInt(wire.AppendInt(on.Append(nil), t.Limit), t.Held), t.Bytes)
	if on.Kind == core.Channel {
		b = appendElementID(b, m.channels.LastElement(on))
	}
	if on.Kind == core.Map {
		for _, e := range m.maps.Do(on, table.Op{Verb: table.Range}, nil).Entries {
			b = wire.AppendUint(b, e.Revision)
		}
	}
	return string(binary.LittleEndian.AppendUint64(nil, xxhash.Sum64(b))[:FingerprintSize])
}
