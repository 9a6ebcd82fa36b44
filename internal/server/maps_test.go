package server_test

import (
	"strings"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
)

func (p *unaryClient) update(id string, verb coordv1.MapVerb, key, value, old string) (*coordv1.UpdateResponse, error) {
	return p.maps.Update(p.t.Context(), &coordv1.UpdateRequest{Lease: p.lease, RequestId: id, Op: &coordv1.MapOp{
		Name: "m", Verb: verb, Key: []byte(key), Value: []byte(value), Old: []byte(old),
	}})
}

// A mapUpdate is an update of one key, and the expected answer.
type mapUpdate struct {
	id              string // request id
	verb            coordv1.MapVerb
	key, value, old string

	found    bool
	previous string
	cleared  int64
}

func (p *unaryClient) wantUpdate(u mapUpdate) {
	p.t.Helper()
	r, err := p.update(u.id, u.verb, u.key, u.value, u.old)
	if err != nil || r.GetFound() != u.found || string(r.GetPrevious()) != u.previous || r.GetCleared() != u.cleared {
		p.t.Errorf("the update %+v returned %v, %v", u, r, err)
	}
}

func (p *unaryClient) load(key string, stale bool) (*coordv1.LoadResponse, error) {
	return p.maps.Load(p.t.Context(), &coordv1.LoadRequest{Name: "m", Key: []byte(key), Stale: stale})
}

// wantLoad checks the value of a key, or that it has none if value is "".
func (p *unaryClient) wantLoad(key, value string) {
	p.t.Helper()
	r, err := p.load(key, false)
	if err != nil || r.GetFound() != (value != "") || string(r.GetValue()) != value || r.GetIndex() == 0 {
		p.t.Errorf("the value of key %q is %v, %v, want %q", key, r, err, value)
	}
}

func TestMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.wantLoad("k", "")
		for range 2 { // a retry gets the first answer and changes nothing
			for _, u := range []mapUpdate{
				{id: "1", verb: coordv1.MapVerb_MAP_VERB_STORE, key: "k", value: "a"},
				{id: "2", verb: coordv1.MapVerb_MAP_VERB_SWAP, key: "k", value: "b", found: true, previous: "a"},
				{id: "3", verb: coordv1.MapVerb_MAP_VERB_LOAD_OR_STORE, key: "k", value: "c", found: true, previous: "b"},
				{id: "4", verb: coordv1.MapVerb_MAP_VERB_LOAD_OR_STORE, key: "l", value: "c"},
				{id: "5", verb: coordv1.MapVerb_MAP_VERB_COMPARE_AND_SWAP, key: "k", value: "d", old: "x"},
				{id: "6", verb: coordv1.MapVerb_MAP_VERB_COMPARE_AND_SWAP, key: "k", value: "d", old: "b", found: true},
			} {
				p.wantUpdate(u)
			}
			p.wantLoad("k", "d")
		}
		all, err := p.maps.Range(t.Context(), &coordv1.RangeRequest{Name: "m"})
		if err != nil || len(all.GetEntries()) != 2 || string(all.GetEntries()[1].GetKey()) != "l" ||
			all.GetEntries()[0].GetRevision() != all.GetRevision() {
			t.Errorf("Range returned %v, %v, want the keys k and l", all, err)
		}
		p.wantUpdate(mapUpdate{id: "7", verb: coordv1.MapVerb_MAP_VERB_LOAD_AND_DELETE, key: "l", found: true, previous: "c"})
		for range 2 {
			p.wantUpdate(mapUpdate{id: "8", verb: coordv1.MapVerb_MAP_VERB_CLEAR, found: true, cleared: 1})
		}
		p.wantLoad("k", "")
		for range 2 {
			if err := p.delete("9", coordv1.Kind_KIND_MAP, "m"); err != nil {
				t.Fatal(err)
			}
		}
		wantMessage(t, p.delete("10", coordv1.Kind_KIND_MAP, "m"), coordv1.Reason_REASON_NOT_FOUND,
			"delete m: there is nothing with this name to delete; check the name with ListObjects (use a new request_id)")
	})
}

func TestMapRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		if _, err := p.maps.Update(t.Context(), &coordv1.UpdateRequest{Lease: p.lease, RequestId: "1", Op: &coordv1.MapOp{
			Name: "m", Verb: coordv1.MapVerb_MAP_VERB_STORE, Key: []byte("k"), Codec: "json",
		}}); err != nil {
			t.Fatal(err)
		}
		for _, stale := range []bool{false, true} {
			_, err := p.maps.Load(t.Context(), &coordv1.LoadRequest{Name: "m", Key: []byte("k"), Codec: "raw", Stale: stale})
			got := wantMessage(t, err, coordv1.Reason_REASON_MISMATCH,
				`load from m: map m has the codec "json"; use that codec, or omit the codec`)
			if got["codec"] != "json" {
				t.Errorf("the metadata are %v, want the codec json", got)
			}
		}
		value := string(make([]byte, 64<<10))
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "g"} {
			if _, err := p.update(key, coordv1.MapVerb_MAP_VERB_STORE, key, value, ""); err != nil {
				t.Fatal(err)
			}
		}
		_, err := p.update("h", coordv1.MapVerb_MAP_VERB_STORE, "h", value, "")
		got := wantMessage(t, err, coordv1.Reason_REASON_LIMIT,
			"update m: a map may have at most 524288 bytes; delete entries, then retry (use a new request_id)")
		if got["limit"] != "object" || got["value"] != "524288" {
			t.Errorf("the metadata are %v, want the limit of the object, 524288", got)
		}
	})
}

// The node itself answers a stale read, and says from which log index the answer is.
func TestStaleReadOfMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.wantUpdate(mapUpdate{id: "1", verb: coordv1.MapVerb_MAP_VERB_STORE, key: "k", value: "a"})
		index := n.replica.Index()
		n.engine.follow("n2") // which cannot be reached
		r, err := p.load("k", true)
		if err != nil || !r.GetFound() || string(r.GetValue()) != "a" || r.GetIndex() != index || r.GetRevision() == 0 {
			t.Errorf("the stale Load returned %v, %v, want a at index %d", r, err, index)
		}
		all, err := p.maps.Range(t.Context(), &coordv1.RangeRequest{Name: "m", Stale: true})
		if err != nil || len(all.GetEntries()) != 1 || all.GetIndex() != index {
			t.Errorf("the stale Range returned %v, %v, want one entry at index %d", all, err, index)
		}
		_, err = p.load("k", false)
		wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
		_, err = p.load(strings.Repeat("k", 1025), true)
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
	})
}

func TestEmptyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		p.wantUpdate(mapUpdate{id: "1", verb: coordv1.MapVerb_MAP_VERB_STORE, value: "a"})
		p.wantLoad("", "a")
		if r, err := p.load("", true); err != nil || string(r.GetValue()) != "a" {
			t.Errorf("the stale Load returned %v, %v, want a", r, err)
		}
		all, err := p.maps.Range(t.Context(), &coordv1.RangeRequest{Name: "m"})
		if err != nil || len(all.GetEntries()) != 1 || len(all.GetEntries()[0].GetKey()) != 0 {
			t.Errorf("Range returned %v, %v, want the empty key", all, err)
		}
		p.wantUpdate(mapUpdate{id: "2", verb: coordv1.MapVerb_MAP_VERB_COMPARE_AND_DELETE, old: "a", found: true})
	})
}
