// Package shop is a replicated service, written as the manual recommends, that the simulation keeps running through faults
// and routine operations.
//
// Each [Replica] runs every kind of long-running call, with other calls nested inside:
//
//	Election.Run   the leader sends batches of orders, using a wait group
//	Chan.Work      an order takes a semaphore permit, gets a price from a flight, and writes to a map
//	Shards.Run     each owner records a checkpoint
//	watches        of a map, the leader and the shard owners
//
// The replicas report their activity to a shared [Shop], which serves as the simulation's monitoring system. It checks
// liveness, and leaves linearizability to the workloads of package load.
package shop
