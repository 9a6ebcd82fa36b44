package failpoint

// A Name identifies a failpoint.
type Name string

// Failpoints in package durable.
const (
	FileWritten Name = "file-written" // a new file is written, but not synced
	FileSynced  Name = "file-synced"  // a new file is synced under a temporary name; the old file still has the final name
	FileNamed   Name = "file-named"   // the new file has its final name, but its directory is not synced
	DirMade     Name = "dir-made"     // a directory exists, but its parent is not synced
)

// Failpoints in package peer, while a node discovers its cluster or discards its data.
const (
	NodeMade      Name = "node-made"      // a new node has an id, which no other node knows
	NodeMinted    Name = "node-minted"    // this node has chosen the id of a new cluster, which no other node knows
	NodeAdopted   Name = "node-adopted"   // this node has stored the cluster id that it learned from another node
	NodeDecided   Name = "node-decided"   // the initial members are stored, but not yet passed to raft
	NodeConfirmed Name = "node-confirmed" // the node has recorded that its raft state exists
	FloorsKept    Name = "floors-kept"    // the applied indexes of the other members are stored
	DataGivenUp   Name = "data-given-up"  // the directory belongs to a new node id, but the process still runs with the old one
	DataSetAside  Name = "data-set-aside" // damaged data is renamed, but the node's record still lists the rename as pending
)

// Failpoints in raftstore/hraft.
const (
	Bootstrapped     Name = "bootstrapped"      // the initial members are in the log, but raft has not started
	VoteUnwritten    Name = "vote-unwritten"    // a new term or vote is about to be written
	VoteWritten      Name = "vote-written"      // a term or vote is stored, but not sent; the first one is written during the bootstrap
	LogUnwritten     Name = "log-unwritten"     // entries are about to be written
	LogWritten       Name = "log-written"       // entries are synced, but the log's end mark is not advanced
	LogRecorded      Name = "log-recorded"      // the end mark is advanced, but raft does not know that the entries are stored
	LogShortened     Name = "log-shortened"     // the end mark is lowered, but the entries after it still exist
	LogCut           Name = "log-cut"           // part of the log is deleted, but raft has not been told
	SnapshotWritten  Name = "snapshot-written"  // a snapshot's content is written, but the snapshot is not finalized
	SnapshotNamed    Name = "snapshot-named"    // a snapshot is finalized, but the log before it still exists
	InstallReceived  Name = "install-received"  // a snapshot from the leader begins to arrive
	SnapshotRestored Name = "snapshot-restored" // the state is restored from a snapshot, but the log is still the old one
	InstallCompleted Name = "install-completed" // a snapshot from the leader is installed, but the leader has not been told
)

// Failpoints in package raftstore, on the leader.
const (
	LeadershipBegun Name = "leadership-begun" // the first entry of the term is applied, but no command is accepted yet
	EntryMade       Name = "entry-made"       // an entry is complete, but not yet passed to the engine
	EntryApplied    Name = "entry-applied"    // an entry is applied, but none of its commands has received its result
	EntryAnswered   Name = "entry-answered"   // one command in an entry has received its result, but others may not have
)

// Failpoints in package server.
const (
	AttachUnanswered   Name = "attach-unanswered"   // a session is open, but its client has not been told
	OutcomesUnsent     Name = "outcomes-unsent"     // results are dequeued, but not sent
	OutcomesSent       Name = "outcomes-sent"       // a message with results is sent
	CallUnanswered     Name = "call-unanswered"     // a unary call has its result, but the response is not sent
	RenewalsGathered   Name = "renewals-gathered"   // several renewals are batched into one command, which is not yet in the log
	RenewalsUnanswered Name = "renewals-unanswered" // renewals are applied, but no response is sent
	ForwardUnsent      Name = "forward-unsent"      // a call is about to be forwarded to the leader
	ForwardAnswered    Name = "forward-answered"    // the leader has responded to a forwarded call, but the response is not relayed
	TransferUnasked    Name = "transfer-unasked"    // a leadership transfer was requested and is about to begin
	TransferDone       Name = "transfer-done"       // leadership is transferred, but the caller has not been told
	MemberAdded        Name = "member-added"        // a member is added, but is not a voter yet
	MemberCaughtUp     Name = "member-caught-up"    // a member is about to be promoted to voter
	MemberOut          Name = "member-out"          // a member that discarded its data has vacated its address, but its replacement is not added
	MemberReplaced     Name = "member-replaced"     // the replacement is added, but the old member is not removed
	RestoreStaged      Name = "restore-staged"      // part of a backup is in the log, and more will follow
	RestoreComplete    Name = "restore-complete"    // the whole backup is in the log, but has not replaced the state
	RestoreDone        Name = "restore-done"        // the backup has replaced the state, but the caller has not been told
)

// Failpoints during a node's shutdown.
const (
	StopTold         Name = "stop-told"          // shutdown was requested, but has not begun
	StopHandedOver   Name = "stop-handed-over"   // leadership is transferred, but the streams are still open
	StopServed       Name = "stop-served"        // clients are no longer served, but the log is still open
	StopLogClosed    Name = "stop-log-closed"    // the log is closed, but the engine is still running
	StopEngineClosed Name = "stop-engine-closed" // the engine has stopped, but its files are open
	StopDiskClosed   Name = "stop-disk-closed"   // the files are closed, but the data directory is locked
)

// Names returns all failpoints, in the order in which a node reaches them.
func Names() []Name {
	return []Name{
		FileWritten, FileSynced, FileNamed, DirMade,
		NodeMade, NodeMinted, NodeAdopted, NodeDecided, NodeConfirmed, FloorsKept, DataGivenUp, DataSetAside,
		Bootstrapped, VoteUnwritten, VoteWritten, LogUnwritten, LogWritten, LogRecorded, LogShortened, LogCut,
		SnapshotWritten, SnapshotNamed, InstallReceived, SnapshotRestored, InstallCompleted,
		LeadershipBegun, EntryMade, EntryApplied, EntryAnswered,
		AttachUnanswered, OutcomesUnsent, OutcomesSent, CallUnanswered, RenewalsGathered, RenewalsUnanswered,
		ForwardUnsent, ForwardAnswered, TransferUnasked, TransferDone,
		MemberAdded, MemberCaughtUp, MemberOut, MemberReplaced, RestoreStaged, RestoreComplete, RestoreDone,
		StopTold, StopHandedOver, StopServed, StopLogClosed, StopEngineClosed, StopDiskClosed,
	}
}
