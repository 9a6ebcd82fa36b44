package keyop_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/wire"
)

// The samples have every field set. Logs and snapshots contain such encodings, so they never change.
var (
	sampleOp = &keyop.Op{
		Verb: keyop.ExtendBy, Names: []string{"a", "ä"}, Match: keyop.MatchPrefix, Compare: "c", Value: "v\xff", SetValue: true,
		TTL: keyop.MinTTL, If: keyop.IfTTL | keyop.IfLonger, All: true, Queue: true, Sessions: []core.SessionID{1, 300},
		Owner: "o", Client: "cl", Metadata: "m",
	}
	sampleResult = keyop.Result{Status: keyop.OK, Keys: []keyop.Key{
		{Applied: true, Holder: keyop.HolderKey, Session: 300, Token: 7, Remaining: keyop.MinTTL, Value: "v\xff"},
		{Created: true, Holder: keyop.HolderOther, Metadata: "m", Twin: "t"},
	}}
)

const (
	sampleOpHex     = "03" + "02016102c3a4" + "030163" + "0276ff01" + "80897a06" + "010001" + "0201ac02" + "016f02636c016d"
	sampleResultHex = "0102" + "010002ac020780897a0276ff0000" + "00010300000000016d0174"
)

func decodeOp(b []byte) (*keyop.Op, error) {
	d := wire.NewDecoder(b)
	op := keyop.DecodeOp(d)
	return op, d.Close()
}

func decodeResult(b []byte) (keyop.Result, error) {
	d := wire.NewDecoder(b)
	r := keyop.DecodeResult(d)
	return r, d.Close()
}

func checkEncoding[T any](t *testing.T, want T, b []byte, golden string, decode func([]byte) (T, error)) {
	t.Helper()
	if got := hex.EncodeToString(b); got != golden {
		t.Errorf("the encoding is\n%s, want\n%s", got, golden)
	}
	got, err := decode(b)
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("error %v, difference:\n%s", err, diff)
	}
	for n := range len(b) {
		if _, err := decode(b[:n]); !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("cut to %d bytes: error is %v", n, err)
		}
	}
}

func TestOpEncoding(t *testing.T) {
	checkEncoding(t, sampleOp, sampleOp.Append(nil), sampleOpHex, decodeOp)
}

func TestResultEncoding(t *testing.T) {
	checkEncoding(t, sampleResult, sampleResult.Append(nil), sampleResultHex, decodeResult)
}

func TestResultHasAtMostMaxKeys(t *testing.T) {
	for n, want := range map[int]error{keyop.MaxKeys: nil, keyop.MaxKeys + 1: wire.ErrCorrupt} {
		if _, err := decodeResult(keyop.Result{Keys: make([]keyop.Key, n)}.Append(nil)); !errors.Is(err, want) {
			t.Errorf("%d keys: error is %v", n, err)
		}
	}
}

// Whatever can be decoded has exactly one encoding.
func FuzzRoundTrip(f *testing.F) {
	f.Add(sampleOp.Append(nil))
	f.Add((&keyop.Op{Verb: keyop.Take, Names: []string{"k"}, Match: keyop.MatchNothing, Reveal: true}).Append(nil))
	f.Add(sampleResult.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if op, err := decodeOp(b); err == nil {
			if again := op.Append(nil); !bytes.Equal(again, b) {
				t.Errorf("the op %x is encoded as %x", b, again)
			}
			if n := len(op.Names) + len(op.Sessions); op.Valid() && (n == 0 || n > keyop.MaxKeys) {
				t.Errorf("%+v is valid", op)
			}
		}
		if r, err := decodeResult(b); err == nil && !bytes.Equal(r.Append(nil), b) {
			t.Errorf("the result %x is encoded as %x", b, r.Append(nil))
		}
	})
}
