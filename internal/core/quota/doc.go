// Package quota tracks each client's use of the cluster's limited resources, and decides whether the
// client may use more.
//
// Q1. All usage is charged to exactly one [Client]. A session is charged to the client that opened it,
// as are the session's holds, waiting calls and tasks. An object is charged to the client that created
// it. A map entry, channel element, result or reservation is charged to the client that stored it. So
// if a client floods a shared channel, it exhausts its own quota rather than the receivers' quotas.
//
// Q2. A client may use half of each cluster limit, unless it has been assigned a different [Quota].
// The last 10% of each limit is reserved for small clients, so that two large clients cannot lock
// everyone else out. A client is considered small if it uses at most 1% of the limit. Administrators
// can open sessions even after the cluster limit has been reached.
//
// Q3. Quotas are part of the replicated state: the leader reads them from its own credentials file and
// proposes them through Raft. All nodes therefore enforce the same quotas, even if their files differ.
//
// Q4. Quotas are checked only for calls that increase usage. The check happens when the call arrives,
// and is not repeated if the call has to wait. A client can therefore exceed its quota when its
// waiting calls are granted. Lowering a quota does not revoke anything that a client already has.
//
// Q5. A quota must not keep a client from finishing its work or reducing its usage:
//
//   - The limits on waiting calls apply only to a call that has to wait.
//   - If an arm of a select exceeds a quota, the select can still take another arm that is ready.
//   - The cluster limit allows a call that replaces another client's record without growing the total.
//   - A running Once can store its result even if that exceeds the limits by up to [OnceOverdraft].
//
// Q6. The data that sessions keep for retries is counted but has no quota, because it is a side effect
// of calls that must not be rejected, such as reads and receives. The leader sets the cluster's
// [ResultBytes] limit to the nodes' capacity, and the sessions derive their budget from that limit
// (rule B10).
//
// Q7. A job's element is freed only after the job has sent its results. Therefore, from version 11, a
// client that holds an unacknowledged element may exceed the limits on [ChannelBytes]: its quota by 10%,
// and the cluster limit by 5%, which is half of the reserve. The size of the destination channel is
// subtracted from this overdraft, so a producer that shares the workers' client always leaves room for
// emptier channels. An empty channel accepts one element of any size until the overdraft is used up.
//
// Similarly, idle workers must not use up the waits that running jobs need. From version 12, a client may
// exceed the limits on [Waits] by the number of jobs that it holds, except to wait for another job.
//
// Usage is computed by summing the charges of all records, so it is not stored in snapshots.
//
// This package does not identify clients. Package internal/server/admission does that, and also
// enforces per-node limits.
package quota
