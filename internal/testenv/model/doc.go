// Package model is the reference model of the state machine. The tests of package machine and the simulation in
// test/sim both use it.
//
// The model is a second implementation that is as simple as possible. It stores everything in slices, has no queues or
// timers, and searches its whole state for every question. It uses the machine's types, but none of its logic, and it
// spells out limits instead of importing them.
//
// After the machine has applied an entry, pass the entry to [Model.Check]. It applies the entry to the model and
// compares the results, events and changes. Where the rules leave a choice between the arms of a select, the model
// follows the machine. Check also reports a deadlock that was missed, an incorrect deadlock cycle, a group that
// misses its turn, and a late timer. The other Check methods cost more, and compare state that no event
// reveals.
//
// Random ops rarely reach interesting states, so the model exports its state for tests to choose their ops from.
// Tests only read it. The model also counts the states that it reaches, so that a test can require them.
//
// The model knows the rules from core.OldestServed on, so a log must begin with an Upgrade. It does not know the
// cleanup commands, or the limits that only large states reach.
package model
