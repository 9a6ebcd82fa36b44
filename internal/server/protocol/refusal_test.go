package protocol

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/lock"
)

// describedParty returns a holder with a long description and a note of the given number of bytes.
func describedParty(note int) machine.Party {
	who, _ := proto.Marshal(&coordv1.Who{Name: "billing", Metadata: map[string]string{
		"host": "host-a", "pid": "812", "build": strings.Repeat("b", 3_000),
	}})
	return machine.Party{Session: 7, Metadata: string(who), Note: strings.Repeat("é", note/2), Token: 9, N: 1}
}

// trailerSize returns the size of an error's message and details in HTTP/2 trailers.
func trailerSize(st *status.Status) int {
	return len(url.PathEscape(st.Message())) + base64.RawStdEncoding.EncodedLen(proto.Size(st.Proto()))
}

// Errors fit into the trailers that clients accept, and keep the most important details.
func TestErrorsFitIntoTrailers(t *testing.T) {
	longName := strings.Repeat("n", core.MaxName)
	busy := func(holders, note int) error {
		d := &machine.Description{On: core.Object{Kind: core.Semaphore, Name: longName}}
		for range holders {
			d.Holders = append(d.Holders, describedParty(note))
		}
		op := machine.Op{Type: machine.OpWait}
		return RefusalError("acquire", &machine.Call{Op: op}, &Outcome{Code: core.Busy, Description: d}, nil)
	}
	cycle := make([]machine.CycleWait, 32)
	for i := range cycle {
		ref := machine.ObjectRef{On: core.Object{Kind: core.Lock, Name: longName}, Site: longName}
		p := describedParty(4_000)
		cycle[i] = machine.CycleWait{Metadata: p.Metadata, Note: p.Note, Wants: ref, Holds: []machine.ObjectRef{ref, ref}}
	}
	var nodes []string
	for i := range 200 {
		nodes = append(nodes, fmt.Sprintf("node-%d.example.org:7600", i))
	}
	for name, test := range map[string]struct {
		err    error
		reason coordv1.Reason
	}{
		"one holder":               {busy(1, 10), coordv1.Reason_REASON_BUSY},
		"eight holders with notes": {busy(8, 350), coordv1.Reason_REASON_BUSY},
		"one holder, long note":    {busy(1, 3_000), coordv1.Reason_REASON_BUSY},
		"a hundred holders":        {busy(100, 4_000), coordv1.Reason_REASON_BUSY},
		"a deadlock":               {RefusalError("lock", &machine.Call{}, &Outcome{Code: core.Deadlock, Cycle: cycle}, nil), coordv1.Reason_REASON_DEADLOCK},
		"many nodes":               {apierror.Deposed("stream", nodes[0], nodes), coordv1.Reason_REASON_NO_LEADER},
		"a long message":           {apierror.Invalid("", strings.Repeat("é", 10_000), "correct it"), coordv1.Reason_REASON_INVALID},
	} {
		st := status.Convert(test.err)
		if n := trailerSize(st); n > 6<<10 {
			t.Errorf("%s: the trailers have %d bytes", name, n)
		}
		if got := rpcerror.ReasonOf(test.err); got != test.reason {
			t.Errorf("%s: the reason is %v, want %v", name, got, test.reason)
		}
		if !strings.Contains(st.Message(), "; ") {
			t.Errorf("%s: the message %q does not say what to do", name, st.Message())
		}
		checkDetails(t, name, st, len(cycle))
	}
}

// checkDetails checks that the first holder is there, and that the details of a deadlock describe all
// waiters or count those that were left out.
func checkDetails(t *testing.T, name string, st *status.Status, waiters int) {
	t.Helper()
	described := 0
	for _, detail := range st.Details() {
		switch d := detail.(type) {
		case *coordv1.Description:
			if len(d.GetHolders()) == 0 || d.GetHolders()[0].GetWho().GetMetadata()["host"] != "host-a" || d.GetHolders()[0].GetNote() == "" {
				t.Errorf("%s: the holders are %v, want first the one at host-a with its note", name, d.GetHolders())
			}
		case *coordv1.CycleWait:
			described += 1 + int(d.GetSkipped())
		}
	}
	if described != 0 && described != waiters {
		t.Errorf("%s: the details describe or count %d waiters, want %d", name, described, waiters)
	}
}

// Every code that refuses a call has a reason. The message tells the client to use another request id,
// except for a closed channel and a wait group that was cut short, where that does not help.
func TestReasonsOfOutcomes(t *testing.T) {
	want := map[core.Code]coordv1.Reason{
		core.Busy: coordv1.Reason_REASON_BUSY,
		core.Over: coordv1.Reason_REASON_CALL_OVER, core.Revoked: coordv1.Reason_REASON_CALL_OVER,
		core.Invalid:   coordv1.Reason_REASON_INVALID,
		core.Mismatch:  coordv1.Reason_REASON_MISMATCH,
		core.Limit:     coordv1.Reason_REASON_LIMIT,
		core.Full:      coordv1.Reason_REASON_LIMIT,
		core.NotFound:  coordv1.Reason_REASON_NOT_FOUND,
		core.TimedOut:  coordv1.Reason_REASON_TIMED_OUT,
		core.Closed:    coordv1.Reason_REASON_CLOSED,
		core.CutShort:  coordv1.Reason_REASON_CUT_SHORT,
		core.Deadlock:  coordv1.Reason_REASON_DEADLOCK,
		core.Forbidden: coordv1.Reason_REASON_FORBIDDEN,
		core.Granted:   coordv1.Reason_REASON_INVALID, // the call expected Done
		core.Done:      coordv1.Reason_REASON_INVALID,
	}
	noTraits := func(core.Object) core.Properties { return core.Properties{} }
	for code := core.Granted; code <= core.Forbidden; code++ {
		for op := machine.OpWait; op <= machine.OpRedrive; op++ {
			err := RefusalError("call", &machine.Call{Op: machine.Op{Type: op}}, &Outcome{Code: code, Value: 5}, noTraits)
			if got := rpcerror.ReasonOf(err); got != want[code] {
				t.Errorf("code %d of op %d has the reason %v, want %v", code, op, got, want[code])
			}
			message := status.Convert(err).Message()
			final := code == core.Closed || code == core.CutShort
			if _, ok := want[code]; ok && strings.HasSuffix(message, " (use a new request_id)") == final {
				t.Errorf("code %d of op %d has the message %q", code, op, message)
			}
		}
	}
}

// A holder with more ranges of slots than an error can carry is described without them.
func TestScatteredSlotsInTrailers(t *testing.T) {
	for ranges, want := range map[int]int{3: 3, core.MaxSlots: 0} {
		p := describedParty(10)
		for i := range ranges {
			p.Slots = append(p.Slots, machine.SlotRange{SlotRange: lock.SlotRange{First: int64(2 * i), N: 1}})
		}
		o := &Outcome{Code: core.Busy, Description: &machine.Description{Holders: []machine.Party{p}}}
		st := status.Convert(RefusalError("acquire", &machine.Call{}, o, nil))
		d, _ := st.Details()[len(st.Details())-1].(*coordv1.Description)
		if len(d.GetHolders()) != 1 || len(d.GetHolders()[0].GetSlots()) != want || trailerSize(st) > 6<<10 {
			t.Errorf("%d ranges: the error has %d bytes and describes %v, want the holder with %d ranges", ranges, trailerSize(st), d, want)
		}
	}
}
