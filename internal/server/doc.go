// Package server serves the API of coordd on one node.
//
// It has the services, one file for each primitive, the routing of calls to the leader, and the wiring
// of the packages below it. Imports point down only:
//
//	server        services, routing, forwarding, run loop
//	  keys        commands of Redis clients, on their way to the leader
//	  stream      session streams, and callers that wait for an outcome
//	  membership  maintenance of the members, on the leader
//	  replica     this node's copy of the state, changes for watches, renewals
//	  admission   identity, rights and quotas of clients
//	  protocol    translation between messages and commands
//	  apierror    errors of calls
//
// A lock of a client with a session stream takes this way. The outcome comes back the way the op went in:
//
//	client --> stream.Server --> admission --> log --> replica.Apply --> stream.Hub --> client
//	           (protocol.ParseFrame)                         (protocol.EncodeOutcomes)
//
// Invariants:
//
//  1. Every node applies the log, and only the leader serves. Another node forwards a call to the leader, at
//     most once. Only Status, the overview and stale reads are always answered by the node itself.
//  2. The log decides everything about sessions and objects. A definite answer comes from an applied entry,
//     never from the present state of a node that may have lost its leadership. The leader refuses a Redis
//     client from its state only after a majority has confirmed its leadership.
//  3. Nothing is proposed before the cluster is founded, so that no fencing token is too low (rule C1).
//  4. The server never repeats a command by itself. Calls are idempotent, so clients can.
//  5. Arguments of a unary call are checked here, before the machine knows the request id.
//  6. Every queue, message and list has a limit.
//  7. A backup is the state after a command of its own. Only the last command of a restore has an effect.
//  8. Every goroutine has ended when Stop returns, and so has every direct call of the HTTP gateway (direct.go).
//
// The clock of the cluster advances with log entries. The run loop (run.go) therefore proposes an empty entry when
// something falls due, such as the end of a lease, and every few seconds until then. No session has a timer.
//
// # Sizes of messages
//
// gRPC clients refuse messages above 4 MiB by default, and a client that refuses a frame of its stream
// would get the same frame again. Every answer is therefore smaller; TestAnswersFit checks the largest one of each
// method. Nodes, which forward answers, accept any size.
//
//	answer                            largest   limited by
//	Attached                          4 MiB     results kept for a session
//	Outcomes                          0.8 MiB   256 KiB and one more outcome
//	ListSessions                      4 MiB     page_size; without it, descriptions of clients are left out
//	ListObjects, Describe, Explain,
//	GetWaitGraph, a deadlock          0.3 MiB   256 KiB of texts
//	GetHistory                        1 MiB     fewer holds than requested
//	SearchObjects, GetObject          2.5 MiB   200 objects; 100 waiters and 1 MiB of history
//	GetContention                     3.4 MiB   360 edges, and 512 KiB of refused deadlocks
//	Watch                             0.3 MiB   256 KiB of texts, then another message
//	Range                             0.6 MiB   limits of a map
//	Acquire, Select, LockAll          0.3 MiB   4,096 slots of a hold
//	CheckKeys                         2.1 MiB   1 MiB of refusals, and one more
//	an error, as HTTP/2 trailers      6 KiB     apierror.New
//
// A request may have 2 MiB:
//
//	request                           largest   limited by
//	Attach                            1.8 MiB   131,072 wanted seqs, each in a range of its own
//	Ops                               0.9 MiB   the client: 512 KiB of ops, or one op; 16,384 ranges
//	Renew                             0.4 MiB   10,000 leases
//	a body of the HTTP gateway        1 MiB     the gateway
//
// The package does not grant, order or expire anything (package machine does), does not replicate the log
// (package raftstore), and does not know how nodes reach each other (Config.Locate, Config.Dial).
package server
