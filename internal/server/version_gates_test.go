package server_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// startLeaderWithPeer starts a leader whose other member supports only the given version.
func startLeaderWithPeer(t *testing.T, version uint64) (*node, *testenv.Log) {
	log := new(testenv.Log)
	n := startNode(t, func(c *server.Config, _ *raftstore.Config) {
		c.Logger, c.Heard = slog.New(slog.NewTextHandler(log, nil)), func(string) string { return "" }
		c.Ask = func(_ context.Context, address string) (membership.Peer, error) {
			return membership.Peer{NodeID: "n2", ClusterID: "c1", Address: address, Member: true, Progress: replica.Progress{Version: version}}, nil
		}
	})
	testenv.Must(t, n.engine.SetMember(t.Context(), raftstore.Member{ID: "n2", Address: "n2:7601", Voter: true}))
	n.engine.lead()
	synctest.Wait()
	return n, log
}

// A feature reaches the log if and only if every member supports it. The numbers are literals because
// released nodes depend on them.
func TestFeaturesAreProposedFromTheirVersion(t *testing.T) {
	since := map[string]uint64{
		"Checkpoint": 2, "refusal": 2, "WallTime": 4, "SkipRestoreWait": 4, "channel resize": 4, "empty key": 4,
		"delegation": 5, "unused": 6, "Purge": 9, "RedriveLetter": 9, "Purge.Keep": 10,
	}
	versions := map[string]uint64{}
	for version := range uint64(machine.Version) {
		versions[fmt.Sprint(version+1)] = version + 1
	}
	runEach(t, versions, func(t *testing.T, version uint64) {
		n, _ := startLeaderWithPeer(t, version)
		n.requestFeatures()
		logged := n.loggedFeatures()
		for feature, first := range since {
			if logged[feature] != (version >= first) {
				t.Errorf("%s needs version %d; in the log: %t", feature, first, logged[feature])
			}
		}
	})
}

// requestFeatures ignores errors, because only the effect on the log matters.
func (n *node) requestFeatures() {
	ctx, s, usage := n.t.Context(), newScript(n.t, n.conn), coordv1.NewUsageServiceClient(n.conn)
	s.park(`ResizeChannel name:"c" capacity:2`)
	s.park(`Update op{name:"m" verb:MAP_VERB_STORE}`)
	s.park(`GiveBack delivery:"d" unused:true`)
	n.newStreamClient(1).wantOp(`wait{arms{kind:KIND_LOCK name:"x" delegated:true}}`, coordv1.Code_CODE_GRANTED)
	_, _ = coordv1.NewClusterServiceClient(n.conn).SkipRestoreWait(ctx, &coordv1.SkipRestoreWaitRequest{})
	_, _ = usage.RedriveDeadLetter(ctx, &coordv1.RedriveDeadLetterRequest{Name: "c", Id: "1-1"})
	for _, keep := range [][]uint64{nil, {1}} {
		token := base64.RawURLEncoding.EncodeToString(machine.AppendCommand(nil, &machine.Purge{Name: "c", Keep: keep}))
		_, _ = usage.PurgeChannel(ctx, &coordv1.PurgeChannelRequest{Name: "c", PageToken: token})
	}
	n.setCapacity(capacity.Disk, 1, 0)
	s.park(`Send name:"full" capacity:1 element:"v"`)
	time.Sleep(3 * membership.Interval) // until the leader compares the members' states
}

// loggedFeatures returns the command types in the log, and the optional features that they use.
func (n *node) loggedFeatures() map[string]bool {
	found := map[string]bool{}
	note := func(feature string, used bool) { found[feature] = found[feature] || used }
	for _, entry := range n.loggedEntries() {
		for _, data := range entry.Commands {
			command, err := machine.DecodeCommand(data)
			testenv.Must(n.t, err)
			note(strings.TrimPrefix(fmt.Sprintf("%T", command), "*machine."), true)
			switch c := command.(type) {
			case *machine.Purge:
				note("Purge.Keep", c.Keep != nil)
			case *machine.Frame:
				note("delegation", c.Ops[0].Wait.Arms[0].Delegated)
			case *machine.Call:
				note("refusal", c.Op.Type == machine.OpRefuse)
				note("channel resize", c.Op.Type == machine.OpResize && c.Op.On.Kind == core.Channel)
				note("empty key", c.Op.Type == machine.OpMap && c.Op.MapOp.Key == "")
				note("unused", c.Op.Unused)
			}
		}
	}
	return found
}
