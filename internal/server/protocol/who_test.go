package protocol

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/query"
)

func encodeWho(tb testing.TB, name string, metadata map[string]string) string {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(&coordv1.Who{Name: name, Metadata: metadata})
	if err != nil {
		tb.Fatal(err)
	}
	return string(b)
}

func TestProcessOf(t *testing.T) {
	long := strings.Repeat("x", 1_000)
	for _, c := range []struct {
		metadata map[string]string
		want     query.Process
	}{
		{map[string]string{"host": "a", "pid": "1"}, query.Process{Host: "a", PID: "1"}},
		{map[string]string{"": "", "a": long, "client": "c", "host": long, "pid": "1"}, query.Process{Host: long, PID: "1", Client: "c"}},
		{map[string]string{"host": "a", "client": "c"}, query.Process{}},
		{map[string]string{"host": "", "pid": "1"}, query.Process{}},
		{nil, query.Process{}},
	} {
		who := encodeWho(t, long, c.metadata)
		if got := ProcessOf(who); got != c.want {
			t.Errorf("the process of %v is %+v, want %+v", c.metadata, got, c.want)
		}
		for end := range len(who) {
			if got := ProcessOf(who[:end]); got != c.want && got != (query.Process{}) {
				t.Errorf("the first %d bytes of %v have the process %+v", end, c.metadata, got)
			}
		}
	}
}

func TestSessionMatcher(t *testing.T) {
	who := encodeWho(t, "Billing", map[string]string{"host": "worker-7", "zone": strings.Repeat("x", '!')})
	for text, want := range map[string]bool{
		"billing": true, "ILL": true, "Worker-7": true, "worker-8": false,
		"host": false, "!x": false, // a key, and the length before a value
		"00000000000abc12": true, "0ABC": true, "c12": true, "c120": false, "000000000000abc12": false, "+12": false,
	} {
		if got := SessionMatcher(text)(0xabc12, who); got != want {
			t.Errorf("%q matches: %t, want %t", text, got, want)
		}
	}
}
