// Package enginetest provides the conformance tests that every [raftstore.Engine] must pass. To test
// an engine, implement [Cluster] and call [Suite.Run].
//
// The tests run real nodes, each with a [raftstore.Log] and a state machine that records the commands
// it applies. They compare these records with the results returned to callers, and check the following
// properties:
//
//  1. All state machines apply the same commands in the same order.
//  2. A successful command is applied exactly once, at the position reported in its result. A rejected
//     command (ErrNotLeader, ErrOverloaded or ErrClosed) is never applied. A command with an unknown
//     outcome is applied at most once.
//  3. By the time a node reports that it is leading, it has applied every command that succeeded
//     earlier.
//  4. The sum of the entries' time increments never exceeds the elapsed time.
//  5. Log.Confirm succeeds only if the leader contacts a majority after the call begins.
package enginetest
