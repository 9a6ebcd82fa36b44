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
	"coordd.dev/internal/server/admission"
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
		"delegation": 5, "unused": 6, "unused on a stream": 6, "Purge": 9, "RedriveLetter": 9, "Purge.Keep": 10, "DeleteListed": 10,
		"RemoveJob": 12, "fresh": 12, "fresh on a stream": 12, "over limit": 12, "over limit on a stream": 12,
		"large capacity": 12, "large capacity on a stream": 12,
	}
	versions := map[string]uint64{}
	for version := range uint64(machine.Version + 1) { // the last peer is newer than the leader
		versions[fmt.Sprint(version+1)] = version + 1
	}
	runEach(t, versions, func(t *testing.T, version uint64) {
		n, _ := startLeaderWithPeer(t, version)
		if err := n.server.Keys().Ready(); (err == nil) != (version >= 7) {
			t.Errorf("Redis keys need version 7, but Ready returned %v", err)
		}
		n.requestFeatures()
		logged := n.loggedFeatures()
		for feature, first := range since {
			if logged[feature] != (version >= first) {
				t.Errorf("%s needs version %d; in the log: %t", feature, first, logged[feature])
			}
		}
	})
}

func TestSessionsNameTheirClientFromVersion9(t *testing.T) {
	runEach(t, map[string]uint64{"before": 8, "after": 9}, func(t *testing.T, version uint64) {
		n := startSecuredWithOldMachine(t, admission.Quota{}, principalJSON("p", allRights()))
		n.useVersion(version)
		n.newStreamClientAs("p", 1)
		if got := n.loggedFeatures()["client"]; got != (version >= 9) {
			t.Errorf("the log names the client: %t", got)
		}
	})
}

func TestOldVersionRejectsLargeBackupUpFront(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file, n := saveBackup(t, startLeader(t).conn), startLeader(t)
		n.useVersion(8)
		stream, err := n.cluster.RestoreSnapshot(t.Context())
		testenv.Must(t, err)
		testenv.Must(t, stream.Send(&coordv1.RestoreSnapshotRequest{Data: file, FileSize: machine.MaxSnapshotBytes + 1}))
		_, err = stream.CloseAndRecv()
		wantReason(t, err, coordv1.Reason_REASON_LIMIT)
		if n.loggedFeatures()["RestoreBegin"] {
			t.Error("the restore reached the log")
		}
	})
}

// requestFeatures ignores errors, because only the effect on the log matters.
func (n *node) requestFeatures() {
	ctx, s, usage := n.t.Context(), newScript(n.t, n.conn), coordv1.NewUsageServiceClient(n.conn)
	s.park(`ResizeChannel name:"c" capacity:2`)
	s.park(`Update op{name:"m" verb:MAP_VERB_STORE}`)
	s.do(`GiveBack delivery:"d" unused:true`)
	c := n.newStreamClient(1)
	c.wantOp(`wait{arms{kind:KIND_LOCK name:"x" delegated:true}}`, coordv1.Code_CODE_GRANTED)
	c.wantOp(`end{target:1 unused:true}`, coordv1.Code_CODE_DONE)
	for _, options := range []string{`capacity:1 fresh_only:true`, `capacity:65537`} {
		s.park(`Receive name:"c" acknowledge:true try:true ` + options)
		c.send(parseText(n.t, new(coordv1.Op), `wait{try:true arms{kind:KIND_CHAN name:"c" side:SIDE_RECEIVE acknowledge:true `+strings.Replace(options, "capacity", "limit", 1)+`}}`))
	}
	s.park(`Nack delivery:"d" over_limit:true`)
	c.send(parseText(n.t, new(coordv1.Op), `nack{target:1 over_limit:true}`))
	_, _ = usage.RemoveJob(ctx, &coordv1.RemoveJobRequest{Name: "c", Id: "1-1"})
	_, _ = coordv1.NewClusterServiceClient(n.conn).SkipRestoreWait(ctx, &coordv1.SkipRestoreWaitRequest{})
	_, _ = usage.RedriveDeadLetter(ctx, &coordv1.RedriveDeadLetterRequest{Name: "c", Id: "1-1"})
	for _, keep := range [][]uint64{nil, {1}} {
		token := base64.RawURLEncoding.EncodeToString(machine.AppendCommand(nil, &machine.Purge{Name: "c", Keep: keep}))
		_, _ = usage.PurgeChannel(ctx, &coordv1.PurgeChannelRequest{Name: "c", PageToken: token})
	}
	s.do(`Update op{name:"m" verb:MAP_VERB_STORE key:"k"}`)
	preview, _ := usage.DeleteObjects(ctx, &coordv1.DeleteObjectsRequest{Kind: coordv1.Kind_KIND_MAP})
	_, _ = usage.DeleteObjects(ctx, &coordv1.DeleteObjectsRequest{Kind: coordv1.Kind_KIND_MAP, PageToken: preview.GetProgress().GetNextPageToken()})
	n.setCapacity(capacity.Disk, 1, 0)
	s.park(`Send name:"full" capacity:1 element:"v"`)
	time.Sleep(3 * membership.Interval) // until the leader compares the members' states
}

// loggedFeatures returns the command types in the log, and the optional features that they use.
func (n *node) loggedFeatures() map[string]bool {
	found := map[string]bool{}
	note := func(feature string, used bool) { found[feature] = found[feature] || used }
	noteJobs := func(op *machine.Op, where string) {
		note("over limit"+where, op.OverLimit)
		for _, a := range op.Wait.Arms {
			note("fresh"+where, a.Fresh)
			note("large capacity"+where, a.Limit > 65_536)
		}
	}
	for _, entry := range n.loggedEntries() {
		for _, data := range entry.Commands {
			command, err := machine.DecodeCommand(data)
			testenv.Must(n.t, err)
			note(strings.TrimPrefix(fmt.Sprintf("%T", command), "*machine."), true)
			switch c := command.(type) {
			case *machine.Attach:
				note("client", c.Client != "")
			case *machine.Purge:
				note("Purge.Keep", c.Keep != nil)
			case *machine.Frame:
				for _, op := range c.Ops {
					note("delegation", op.Type == machine.OpWait && op.Wait.Arms[0].Delegated)
					note("unused on a stream", op.Unused)
					noteJobs(&op, " on a stream")
				}
			case *machine.Call:
				note("refusal", c.Op.Type == machine.OpRefuse)
				note("channel resize", c.Op.Type == machine.OpResize && c.Op.On.Kind == core.Channel)
				note("empty key", c.Op.Type == machine.OpMap && c.Op.MapOp.Key == "")
				note("unused", c.Op.Unused)
				noteJobs(&c.Op, "")
			}
		}
	}
	return found
}
