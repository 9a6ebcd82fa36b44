// Package server serves the coordd API on one node.
//
// It implements the gRPC services, with one file per primitive. It also routes calls to the leader and
// wires the subpackages together. In the following list, a package imports only the packages below it:
//
//	server        services, routing, forwarding, run loop
//	  keys        execution of Redis commands
//	  stream      session streams, and unary callers waiting for an outcome
//	  membership  membership maintenance on the leader
//	  replica     this node's copy of the state, changes for watches, renewals
//	  watchbuffer responses that watches have not read yet
//	  admission   client authentication, permissions and quotas
//	  protocol    translation between messages and commands
//	  apierror    API errors
//
// A lock request on a session stream takes this path, and its outcome returns on the same stream:
//
//	client --> stream.Server --> admission --> log --> Replica.Apply --> stream.Hub --> client
//	           (protocol.FrameParser)                        (protocol.EncodeOutcomes)
//
// Invariants:
//
//  1. Every node applies the log, but only the leader serves calls. Followers forward calls to the
//     leader, and no call is forwarded twice. The exceptions are always served locally: stale reads,
//     the overview, AwaitLeader, and calls about the node itself, such as Status.
//  2. The log is the source of truth for sessions and objects. A definitive response never comes
//     from the local state of a node that may have lost leadership. The leader serves map reads and
//     listings from local state (reads.go), and rejects Redis commands based on it, but only after
//     confirming its leadership with a quorum.
//  3. Nothing is proposed until the cluster is bootstrapped. Bootstrapping sets the lower bound for
//     fencing tokens (rule C1).
//  4. The server never retries a command. Calls are idempotent, so clients can retry them.
//  5. A unary call's arguments are validated here, before the state machine records its request id.
//  6. Every queue, message and list is bounded.
//  7. To take a backup, the server proposes a command and captures the state as soon as that command
//     is applied. A restore consists of several commands and takes effect only when the last one is
//     applied.
//  8. When Stop returns, all goroutines have exited and all direct calls from the HTTP gateway have
//     returned (direct.go).
//
// Only log entries advance the cluster clock, so even an idle cluster needs entries for its leases to
// expire. The run loop (run.go) therefore proposes an empty entry every few seconds while a deadline
// is pending, and again when the deadline is reached. There are no per-session timers.
//
// # Message sizes
//
// Every response must be smaller than 4 MiB, the default limit of gRPC clients. If a response exceeded
// this limit, a client on a session stream would reject it, reconnect, and receive the same response
// again. TestAnswersFit checks each method's largest response. A node that forwards a call accepts
// responses of any size.
//
//	response                          largest   limited by
//	Attached                          4 MiB     results retained per session
//	Outcomes                          0.8 MiB   256 KiB plus one outcome
//	ListSessions                      4 MiB     page_size; without it, client descriptions are omitted
//	ListObjects, Describe, Explain,
//	GetWaitGraph, a deadlock          0.3 MiB   256 KiB of strings
//	GetHistory                        1 MiB     returning fewer holds than requested
//	SearchObjects, GetObject          2.5 MiB   200 objects; 100 waiters and 1 MiB of history
//	GetContention                     3.4 MiB   360 edges and 512 KiB of detected deadlocks
//	Watch                             0.3 MiB   like Describe; 4 KiB of changes, or one change
//	Range                             0.6 MiB   map size limits
//	Acquire, Select, LockAll          0.3 MiB   4,096 slots per hold
//	CheckKeys                         2.1 MiB   1 MiB of rejections plus one more
//	an error, as HTTP/2 trailers      6 KiB     apierror.New
//
// Requests are limited to 2 MiB, and their lists are counted before they are decoded (codec.go):
//
//	request                           largest   limited by
//	Attach                            1.8 MiB   131,072 wanted seqs, each in its own range
//	Ops                               0.9 MiB   the client: 512 KiB of ops, or one op; 16,384 ranges
//	Renew                             0.4 MiB   10,000 leases
//	an HTTP request body              1 MiB     the gateway
//
// This package does not grant locks, order waiters or expire leases (see package machine), nor does it
// replicate the log (see package raftstore). It connects to other nodes through Config.Locate and
// Config.Dial.
package server
