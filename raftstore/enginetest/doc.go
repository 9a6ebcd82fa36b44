// Package enginetest contains the tests that every raftstore.Engine must pass.
//
// The tests run real nodes, each with a raftstore.Log and a Machine that records its commands. They
// compare what the machines applied with what the callers were told:
//
//  1. All machines apply the same commands in the same order.
//  2. A command that succeeded was applied once, at the place that its result has. A command that was
//     refused (ErrNotLeader, ErrOverloaded, ErrClosed) was never applied. A command with an unknown outcome
//     was applied once or never.
//  3. When a node reports that it leads, its machine has all commands that succeeded before.
//  4. The sum of all time increments is never more than the time that passed.
//  5. Log.Confirm succeeds only on a leader that reaches a majority after the call began.
//
// To test an engine, implement [Cluster] for it and call [Suite.Run].
package enginetest
