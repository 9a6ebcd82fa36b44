package hraft

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore/hraft/hrafttest"
)

type streamByID struct{ raft.StreamLayer }

func (streamByID) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// A follower probes the address in its leader's messages, and its stream may not dial by id.
func TestMessagesCarryAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, err := hrafttest.NewNetwork().Stream("n1:7601")
		if err != nil {
			t.Fatal(err)
		}
		network := NewTransport(streamByID{stream})
		defer network.Close()
		if got := (&checkedTransport{Transport: network}).EncodePeer("id", "n1:7601"); string(got) != "n1:7601" {
			t.Errorf("the sender is encoded as %q", got)
		}
	})
}
