package clientsession

import (
	"slices"
	"testing"
)

// An idle client does not leave much data in the cluster, and a small result costs no extra frame.
func TestLargeResultsAreAcknowledgedWithoutAnOp(t *testing.T) {
	s := New(Config{TTL: 1 << 60})
	a, _ := s.Connect(0, Secret{})
	s.Attached(0, a.Epoch, Attached{Session: 1})
	s.Start(ClassChange, nil)
	s.Start(ClassChange, nil)
	s.NextFrame(2)
	s.Receive(0, a.Epoch, []Answer{{Seq: 1, Status: Done, DataBytes: minOwnAckBytes - 1}})
	if f, ok := s.NextFrame(2); ok {
		t.Errorf("sent %+v too early", f)
	}
	s.Receive(0, a.Epoch, []Answer{{Seq: 2, Status: Done, DataBytes: 1}})
	if f, _ := s.NextFrame(2); !slices.Equal(f.Acks, []Range{{1, 2}}) {
		t.Errorf("sent %+v, want both acknowledgements", f)
	}
	if f, ok := s.NextFrame(2); ok {
		t.Errorf("sent %+v afterwards", f)
	}
}
