package client

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// A large frame is split into messages that a node accepts. They have all ops, in order.
func TestLargeFrames(t *testing.T) {
	f := clientsession.Frame{Acks: []clientsession.Range{{First: 1, Last: 9}}}
	note := handleConfig{note: strings.Repeat("n", core.MaxMetadata)}
	for seq := uint64(10); seq < 10+maxFrameOps; seq++ {
		op := clientsession.Op{Seq: seq, Type: clientsession.OpEnd, Target: 1}
		if seq%2 == 0 {
			op = clientsession.Op{Seq: seq, Type: clientsession.OpCall, Body: lockRequest(strings.Repeat("x", core.MaxName), false, note).op(false, &origin{})}
		}
		f.Ops = append(f.Ops, op)
	}
	reqs := frameMessages(f)
	next := uint64(10)
	for i, req := range reqs {
		if size := proto.Size(req); size > 1<<20 {
			t.Errorf("message %d has %d bytes", i, size)
		}
		if acked := len(req.GetOps().GetAcknowledged()); (acked == 1) != (i == 0) {
			t.Errorf("message %d acknowledges %d ranges", i, acked)
		}
		for _, op := range req.GetOps().GetOps() {
			if op.GetSeq() != next || (op.GetEnd().GetTarget() == 1) != (next%2 == 1) {
				t.Fatalf("the messages have the op %v where seq %d is expected", op, next)
			}
			next++
		}
	}
	if next != 10+maxFrameOps || len(reqs) < 4 {
		t.Errorf("%d messages have the ops up to %d", len(reqs), next)
	}
	if reqs := frameMessages(clientsession.Frame{Acks: f.Acks}); len(reqs) != 1 {
		t.Errorf("a frame with acknowledgements only became %d messages", len(reqs))
	}
}

// holdersFrom copies all fields.
func TestHoldersFrom(t *testing.T) {
	who := &coordv1.Who{Name: "billing", Metadata: map[string]string{"host": "host-a"}}
	got := holdersFrom([]*coordv1.Party{{
		SessionId: 42, Who: who, Note: "nightly", Token: 7, Shared: true, Count: 3,
		For: durationpb.New(time.Minute), TraceId: "0af7651916cd43dd8448eb211c80319c",
	}})
	want := Holder{
		Session: "000000000000002a", Name: "billing", Metadata: who.GetMetadata(), Note: "nightly", Token: 7,
		Shared: true, Count: 3, For: time.Minute, TraceID: "0af7651916cd43dd8448eb211c80319c",
	}
	if d := cmp.Diff([]Holder{want}, got); d != "" {
		t.Error(d)
	}
}

// nodeLimit is the largest message that nodes of all releases accept.
const nodeLimit = 1 << 20

// A frame with many acknowledgements is split into messages that every node accepts.
func TestManyAcknowledgements(t *testing.T) {
	const n = 100_000
	f := clientsession.Frame{Ops: []clientsession.Op{{Seq: 1 << 40, Type: clientsession.OpNoop}}}
	for i := range uint64(n) {
		f.Acks = append(f.Acks, clientsession.Range{First: 1<<39 + 2*i, Last: 1<<39 + 2*i})
	}
	next, ops := 0, 0
	for _, req := range frameMessages(f) {
		if size := proto.Size(req); size > nodeLimit {
			t.Errorf("a message has %d bytes", size)
		}
		for _, r := range req.GetOps().GetAcknowledged() {
			if r.GetFirst() != f.Acks[next].First {
				t.Fatalf("range %d begins with %d", next, r.GetFirst())
			}
			next++
		}
		ops += len(req.GetOps().GetOps())
	}
	if next != n || ops != 1 {
		t.Errorf("%d ranges and %d ops, should be %d and 1", next, ops, n)
	}
}

// The largest Select that is allowed fits into one message. A larger one returns an error.
// Otherwise the node would end the stream of the session, again after each retry.
func TestSelectFits(t *testing.T) {
	s := new(session)
	terms := func(n int) (size int, err error) {
		arms := make([]*arm, n)
		for i := range arms {
			e := &Election{session: s, name: strings.Repeat("e", core.MaxName)}
			arms[i] = e.OnCampaign(strings.Repeat("v", core.MaxCandidate)).arm()
		}
		wait, err := selectWait(t.Context(), arms, selectOptions{})
		return proto.Size(wait), err
	}
	if size, err := terms(maxSelect / core.MaxCandidate); err != nil || size > nodeLimit {
		t.Errorf("the largest Select has %d bytes and returned %v", size, err)
	}
	if _, err := terms(maxSelect/core.MaxCandidate + 1); err == nil || !strings.Contains(err.Error(), "the values to send total") {
		t.Errorf("a larger Select returned %v", err)
	}
}
