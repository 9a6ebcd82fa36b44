package admin

import (
	"fmt"
	"strconv"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// statusJSON is the result of status.
type statusJSON struct {
	Time     string     `json:"time,omitempty"` // with -w
	State    string     `json:"state"`          // ok, degraded or down
	Summary  string     `json:"summary"`
	Problems []string   `json:"problems,omitempty"` // each includes a suggested fix
	Warnings []string   `json:"warnings,omitempty"` // about limits that are nearly reached
	Nodes    []nodeJSON `json:"nodes"`
}

// nodeJSON is the state of one endpoint, or of a member that was discovered through other nodes.
type nodeJSON struct {
	Endpoint string `json:"endpoint"` // "" if no node knows the member's client address
	Error    string `json:"error,omitempty"`
	Node     string `json:"node,omitempty"`
	NodeID   string `json:"node_id,omitempty"`
	Cluster  string `json:"cluster_id,omitempty"`
	Etcd     string `json:"engine_cluster_id,omitempty"` // id of the etcd cluster that stores the log
	Version  string `json:"version,omitempty"`
	Engine   string `json:"engine,omitempty"`
	Role     string `json:"role,omitempty"` // display.Leader or display.Follower, which includes non-voters
	Ready    bool   `json:"ready"`
	NotReady string `json:"not_ready_reason,omitempty"`
	Leader   string `json:"leader_address,omitempty"`
	Term     string `json:"term,omitempty"`
	Applied  string `json:"applied_index,omitempty"`
	Hash     string `json:"state_hash,omitempty"`
	Clock    string `json:"clock,omitempty"`
	Sessions int64  `json:"sessions"`
	Holds    int64  `json:"holds"`
	Waiters  int64  `json:"waiters"`

	SessionsOpenIn string `json:"sessions_open_in,omitempty"` // only after a restore

	MachineVersion       uint64 `json:"machine_version,omitempty"`        // the version that the cluster uses
	LatestMachineVersion uint64 `json:"latest_machine_version,omitempty"` // the latest version that the node supports
	ManualUpgrade        bool   `json:"manual_upgrade,omitempty"`

	BackupAge   string `json:"backup_age,omitempty"`   // age of the node's last successful scheduled backup
	BackupError string `json:"backup_error,omitempty"` // why the last scheduled backup failed

	Certificates []certificateJSON `json:"certificates,omitempty"`
	Issuers      []issuerJSON      `json:"issuers,omitempty"`

	RejectedFiles []string `json:"rejected_files,omitempty"` // kinds of changed files that the node cannot use

	Log     *logJSON     `json:"log,omitempty"`
	Members []memberJSON `json:"members,omitempty"`

	RestoredFrom []string `json:"restored_from,omitempty"` // clusters whose backups this one was restored from, most recent first

	// Discovered is true for a member that is not among the endpoints. If the member did not respond to
	// coordctl, HeardAgo is the time since another node last heard from it.
	Discovered bool   `json:"discovered,omitempty"`
	HeardAgo   string `json:"heard_ago,omitempty"`
	HeardBy    string `json:"heard_by,omitempty"`

	response *coordv1.StatusResponse // nil if the endpoint did not respond
	member   *coordv1.Member         // as reported by the other nodes; nil if the node is not a member
	err      error                   // error from the Status call
	latency  time.Duration           // response time, including the time to connect

	heardByLeader bool // the member is up, although this machine cannot reach it
}

// logJSON describes a node's log. It may be a few seconds out of date.
type logJSON struct {
	First      string `json:"first_index"`
	Last       string `json:"last_index"`
	Snapshot   string `json:"snapshot_index"` // last entry in the newest snapshot; 0 if there is none
	Behind     string `json:"behind"`         // entries that the node has not applied yet, as far as any endpoint knows
	Bytes      int64  `json:"bytes"`
	EtcdLeader string `json:"etcd_leader,omitempty"`
	EtcdMember string `json:"etcd_member,omitempty"`
	EtcdUsed   int64  `json:"etcd_used_bytes,omitempty"`
	EtcdQuota  int64  `json:"etcd_quota_bytes,omitempty"`

	applied, last uint64
}

type memberJSON struct {
	ID      string `json:"id"`
	Address string `json:"peer_address"`
	Client  string `json:"client_address,omitempty"` // if the node knows it
	Voter   bool   `json:"voter"`
	Leader  bool   `json:"leader"`
	Name    string `json:"name,omitempty"` // if the node knows it
}

func newMemberJSON(m *coordv1.Member) memberJSON {
	return memberJSON{m.GetId(), m.GetPeerAddress(), m.GetClientAddress(), m.GetVoter(), m.GetLeader(), m.GetName()}
}

func (v *nodeJSON) fill(s *coordv1.StatusResponse) {
	v.response = s
	v.Node, v.NodeID, v.Cluster = s.GetNodeName(), s.GetNodeId(), s.GetClusterId()
	v.Etcd, v.RestoredFrom = s.GetEngineClusterId(), s.GetRestoredFrom()
	v.Version, v.Engine = s.GetVersion(), s.GetEngine()
	v.MachineVersion, v.LatestMachineVersion, v.ManualUpgrade = s.GetMachineVersion(), s.GetLatestMachineVersion(), s.GetManualUpgrade()
	v.Role = display.Follower
	if s.GetLeading() {
		v.Role = display.Leader
	}
	v.Ready, v.NotReady, v.Leader = s.GetReady(), s.GetNotReadyReason(), s.GetLeaderAddress()
	v.Term = strconv.FormatUint(s.GetTerm(), 10)
	v.Applied = strconv.FormatUint(s.GetAppliedIndex(), 10)
	v.Hash = fmt.Sprintf("%016x", s.GetStateHash())
	v.Clock = s.GetClock().AsDuration().String()
	v.Sessions, v.Holds, v.Waiters = s.GetCounts().GetSessions(), s.GetCounts().GetHolds(), s.GetCounts().GetWaiters()
	if wait := s.GetSessionsOpenIn(); wait != nil {
		v.SessionsOpenIn = wait.AsDuration().Round(time.Millisecond).String()
	}
	v.fillCredentials()
	v.RejectedFiles = s.GetRejectedFiles()
	v.BackupError = s.GetScheduledBackups().GetError()
	if age := s.GetScheduledBackups().GetAge(); age != nil {
		v.BackupAge = age.AsDuration().Round(time.Second).String()
	}
	if l := s.GetLog(); l != nil {
		index := func(i uint64) string { return strconv.FormatUint(i, 10) }
		v.Log = &logJSON{
			First: index(l.GetFirstIndex()), Last: index(l.GetLastIndex()), Snapshot: index(l.GetSnapshotIndex()),
			Bytes: l.GetBytes(), EtcdLeader: l.GetEtcdLeader(), EtcdMember: l.GetEtcdMember(),
			EtcdUsed: l.GetEtcdUsedBytes(), EtcdQuota: l.GetEtcdQuotaBytes(),
			applied: s.GetAppliedIndex(), last: l.GetLastIndex(),
		}
	}
	for _, m := range s.GetMembers() {
		v.Members = append(v.Members, newMemberJSON(m))
	}
}

// setBehind computes how far each node is behind by comparing it with the other nodes in its cluster. A
// node cannot tell this itself, because its own log may lack the latest entries.
func setBehind(nodes []nodeJSON) {
	ends := make(map[string]uint64) // the highest log index in each cluster
	for _, v := range nodes {
		if v.Log != nil {
			ends[v.Cluster] = max(ends[v.Cluster], v.Log.applied, v.Log.last)
		}
	}
	for _, v := range nodes {
		if v.Log != nil {
			v.Log.Behind = strconv.FormatUint(ends[v.Cluster]-v.Log.applied, 10)
		}
	}
}
