// Package watchbuffer bounds the memory that a node retains for watches whose clients read slowly.
//
// Each watch has a [Queue] of encoded responses, and all queues of a node share a [Pool]:
//
//	leader:    journal --------> Queue.Add --> Queue.Flush --> gRPC or JSON client
//	follower:  leader's stream ------> Queue.Relay ---------> gRPC or JSON client
//
// Invariants:
//
//  1. A queue passes one response at a time to the transport, and waits until it has been written. gRPC
//     would otherwise buffer another 64 KiB per stream, even after the handler has returned.
//  2. A response of up to [SmallBytes] is part of the fixed cost of its watch, so it never waits for other
//     watches. Larger responses, and those that are queued behind another one, count against the pool.
//  3. Identical responses are stored and counted once. Sending one value to all watches takes one buffer.
//  4. If the pool has no room for a response, the watch discards it and waits. It then fetches the response
//     again from the journal or the leader. Waiting clients take turns.
//  5. A follower never leaves the leader's stream unread, because gRPC would buffer a full window. It queues
//     responses while the pool is less than half full, and otherwise cancels the stream and resumes it later.
//  6. A watch is stalled if a write takes longer than stallTime. When the pool runs low, it first discards
//     the queued responses of stalled watches, which their clients do not notice. If that is not enough, it
//     aborts the stalled watches that retain the most memory. Stalled watches are also aborted if other
//     watches have no room to resume.
//
// The package does not decide whether a new watch is admitted; package admission does.
package watchbuffer
