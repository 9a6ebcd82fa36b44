package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// deniedReadInterval is how long a handle waits before it repeats a forbidden read. Each denial adds a
// record to the cluster's audit log.
const deniedReadInterval = time.Minute

// compare executes a CompareAndSwap, or a CompareAndDelete if new is nil.
//
// The cluster compares bytes, but one value can have many encodings. So if the comparison fails, compare reads the
// stored bytes. If they are another encoding of old, it retries with those bytes. A call that returns true is
// linearized at its last comparison, and a call that returns false at its last read. The loop repeats only if
// another write has succeeded between a read and the next comparison.
func (m *Map[K, V]) compare(ctx context.Context, action string, verb coordv1.MapVerb, key K, old, new *V) (bool, error) {
	op, err := m.keyOp(action, verb, key, old, new)
	if err != nil {
		return false, err
	}
	_, isBytes := any(*old).([]byte)
	verbatim := m.codec == Raw() || isBytes && m.codec != JSON()
	for expected := op.GetOld(); ; {
		out, err := m.call(ctx, action, &coordv1.MapOp{Verb: verb, Key: op.GetKey(), Old: expected, Value: op.GetValue()})
		if err != nil || out.GetValue() == 1 || verbatim {
			return out.GetValue() == 1, err
		}
		stored, err := m.storedBytes(ctx, action, op.GetKey(), expected)
		if err != nil || stored == nil {
			return false, err
		}
		switch same, lost := m.reencodesAs(ctx, stored, op.GetOld()); {
		case !same:
			return false, nil
		case ctx.Err() != nil:
			return false, contextEnded(ctx, action+m.ref.String(), nil)
		case lost != "":
			return false, opError(action+m.ref.String(), fmt.Errorf("%w: the stored value has data that %v does not preserve (%s); "+
				"make the type preserve it, or overwrite the entry with Store", ErrMismatch, reflect.TypeFor[V](), lost))
		}
		expected = stored
	}
}

// reencodesAs reports whether stored decodes to the value whose encoding is old. If so, lost names a part of stored
// that decoding drops, if there is one.
func (m *Map[K, V]) reencodesAs(ctx context.Context, stored, old []byte) (same bool, lost string) {
	if m.codec == JSON() {
		if decoded, err := reencodeJSON(reflect.TypeFor[V](), stored); err != nil || !bytes.Equal(decoded, old) {
			return false, ""
		}
		return true, lostInDecoding[V](ctx, stored, old)
	}
	v, err := decode[V](m.codec, bytes.Clone(stored))
	if err != nil {
		return false, ""
	}
	decoded, err := m.codec.Marshal(v)
	if !bytes.Equal(stored, old) && !strings.HasPrefix(m.codec.Name(), "protobuf/") { // protobuf keeps unknown fields
		lost = "it has another encoding"
	}
	return err == nil && bytes.Equal(decoded, old), lost
}

// storedBytes returns the stored value of key, or nil if there is none. It is called after a failed comparison. The
// rejected argument is the value that the comparison expected.
//
// A comparison requires only the acquire permission. If the client is not allowed to read, it can only
// have learned the value from LoadOrStore, so storedBytes returns that method's latest result instead.
// An outdated result is harmless, because the cluster still compares it.
func (m *untypedMap) storedBytes(ctx context.Context, action string, key, rejected []byte) ([]byte, error) {
	if now := m.session.clock.now(); int64(now) >= m.nextRead.Load() {
		out, err := m.call(ctx, action, &coordv1.MapOp{Verb: coordv1.MapVerb_MAP_VERB_LOAD, Key: key})
		if !errors.Is(err, ErrForbidden) {
			if err != nil || out.GetValue() == 0 {
				return nil, err
			}
			return out.GetData(), nil
		}
		m.nextRead.Store(int64(now + deniedReadInterval))
	}
	if last := m.lastLoaded.Load(); last != nil && !bytes.Equal(last.GetData(), rejected) {
		return last.GetData(), nil
	}
	return nil, nil
}

// lostInDecoding names a part of stored that is lost when it is decoded into a V, or returns "" if there
// is none. The decoded argument is the encoding of that V. If ctx is done, the result is meaningless.
//
// Most parts appear in both documents. One that does not might be unknown to V, but it might also be an
// empty field that V omits, or a string that V normalizes, such as a timestamp. To tell these apart,
// lostInDecoding alters the part and decodes again: if that makes no difference, V ignores the part.
// Unlike Decoder.DisallowUnknownFields, this also works inside a custom UnmarshalJSON.
func lostInDecoding[V any](ctx context.Context, stored, decoded []byte) string {
	exact, folded := map[string]jsonPart{}, map[string]jsonPart{}
	for p := range jsonParts(decoded) {
		exact[p.path()], folded[p.parent+strings.ToLower(p.step)] = p, p
	}
	decodedPath, seen := map[string]string{}, map[string]bool{}
	for p := range jsonParts(stored) {
		parent := decodedPath[p.parent]
		kept, found := exact[parent+p.step]
		if step := strings.ToLower(p.step); !found { // encoding/json also matches field names case-insensitively
			if kept, found = folded[parent+step]; !found {
				kept.parent, kept.step = parent, step
			}
		}
		if duplicate := seen[kept.path()]; duplicate || found && p.contradicts(kept) || ctx.Err() != nil {
			return p.path()
		}
		decodedPath[p.path()], seen[kept.path()] = kept.path(), true
		if p.hasChildren || found && (p.token == kept.token || p.number() != "" && p.number() == kept.number()) {
			continue
		}
		if _, isNumber := p.token.(json.Number); isNumber && p.number() != "0" {
			return p.path() // only zero can be omitted without loss
		}
		if altered, err := reencodeJSON(reflect.TypeFor[V](), p.alter(stored)); err == nil && bytes.Equal(altered, decoded) {
			return p.path()
		}
	}
	return ""
}

// contradicts reports whether decoding has changed p's value, either by rounding a number or by replacing null with
// a zero value. The kept argument is the same part after decoding.
func (p jsonPart) contradicts(kept jsonPart) bool {
	if p.token == nil {
		return !kept.isEmpty()
	}
	return p.token != kept.token && p.number() != "" && kept.number() != "" && p.number() != kept.number()
}

// alter returns a copy of p's document in which p has another value, if possible of the same type.
func (p jsonPart) alter(document []byte) []byte {
	other := []byte(`"?"`)
	switch token := p.token.(type) {
	case string:
		other, _ = json.Marshal(token + "?") // strings never fail
	case bool:
		other, _ = json.Marshal(!token)
	case json.Number:
		other = []byte("1")
	}
	return slices.Concat(document[:p.start], other, document[p.end:])
}
