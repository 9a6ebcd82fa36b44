// Package quota counts what each client uses of the limits of the cluster, and decides whether it may
// have more.
//
// Q1. Each thing counts to one [Client]. A session, with its holds, waits and tasks, counts to the
// client that opened it. An object counts to the client that created it, and an entry, element,
// result or reservation to the client that stored it. So a client that floods a shared channel uses
// up its own quota, and not that of the receivers.
//
// Q2. A client may use half of each limit of the cluster, unless it has another [Quota]. The last tenth
// of a limit is only for clients that use at most a hundredth of it, so that two large clients do not
// lock out all small ones. Administrators can open sessions even beyond the limit of the cluster.
//
// Q3. Quotas are part of the replicated state. The leader proposes those of its credentials file, so
// all nodes decide alike, whatever their own files say.
//
// Q4. Only a call that adds something is refused, and only before it waits. So a client can exceed a
// quota by what its waiting calls get, and keeps what it has if a quota is lowered.
//
// Usage is derived from the records: it is the sum of their charges, and snapshots leave it out.
//
// The package does not know who a client is. Package internal/server/admission does, and also
// limits what a client may use of a single node.
package quota
