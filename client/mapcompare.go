package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
// The cluster compares bytes, but one value has many JSON encodings. So if the comparison fails, compare reads the
// stored bytes. If they are another encoding of old, it retries with those bytes. A call that returns true is
// linearized at its last comparison, and a call that returns false at its last read. The loop repeats only if
// another write has succeeded between a read and the next comparison.
func (m *Map[K, V]) compare(ctx context.Context, action string, verb coordv1.MapVerb, key K, old, new *V) (bool, error) {
	op, err := m.keyOp(action, verb, key, old, new)
	if err != nil {
		return false, err
	}
	for expected := op.GetOld(); ; {
		out, err := m.call(ctx, action, &coordv1.MapOp{Verb: verb, Key: op.GetKey(), Old: expected, Value: op.GetValue()})
		if _, isJSON := m.codec.(jsonCodec); err != nil || out.GetValue() == 1 || !isJSON {
			return out.GetValue() == 1, err
		}
		stored, err := m.storedBytes(ctx, action, op.GetKey(), expected)
		if err != nil || stored == nil {
			return false, err
		}
		if _, decoded, err := reencode[V](stored); err != nil || !bytes.Equal(decoded, op.GetOld()) {
			return false, nil
		}
		switch lost := lostInDecoding[V](ctx, stored, op.GetOld()); {
		case ctx.Err() != nil:
			return false, contextEnded(ctx, action+m.ref.String(), nil)
		case lost != "":
			m.warnOfLossyComparison(lost)
			return false, nil
		}
		expected = stored
	}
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

func (m *Map[K, V]) warnOfLossyComparison(lost string) {
	if t := reflect.TypeFor[V](); !m.session.conn.jsonTypes.of(t).warnedOfComparison.Swap(true) {
		m.session.cfg.network.logger.Warn("CompareAndSwap and CompareAndDelete return false because the stored value has data that "+
			"the program's type cannot represent; upgrade the program, add or widen the field, or overwrite the entry with Store",
			"object", m.ref.String(), "type", t.String(), "data", lost)
	}
}

// lostInDecoding names a part of stored that is lost when it is decoded into a V, or returns "" if there
// is none. The decoded argument is the encoding of that V. If ctx is done, the result is meaningless.
//
// Most parts appear in both documents. One that does not might be unknown to V, but it might also be an
// empty field that V omits, or a string that V normalizes, such as a timestamp. To tell these apart,
// lostInDecoding alters the part and decodes again: if that makes no difference, V ignores the part.
// Unlike Decoder.DisallowUnknownFields, this also works inside a custom UnmarshalJSON.
func lostInDecoding[V any](ctx context.Context, stored, decoded []byte) string {
	if countReplacements(decoded) > countReplacements(stored) {
		return "invalid Unicode"
	}
	exact, folded := map[string]jsonPart{}, map[string]jsonPart{}
	for p := range jsonParts(decoded, true) {
		exact[p.path()], folded[p.parent+strings.ToLower(p.step)] = p, p
	}
	decodedPath, seen := map[string]string{}, map[string]bool{}
	for p := range jsonParts(stored, true) {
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
		if _, altered, err := reencode[V](p.alter(stored)); err == nil && bytes.Equal(altered, decoded) {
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

// countReplacements counts the U+FFFD characters in a document. Decoding substitutes that character for invalid
// UTF-8 and unpaired surrogates.
func countReplacements(document []byte) int {
	return bytes.Count(document, []byte("\uFFFD")) + bytes.Count(bytes.ToLower(document), []byte(`\ufffd`))
}
