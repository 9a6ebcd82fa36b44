// Package cow has ordered tables that are copied on write. Copying one takes O(1), however many
// records it has. So a snapshot of the state machine is a copy of its tables, which is written to
// disk while the machine continues (rule H3).
//
//   - A [Table] has records and a running hash of them, by which replicas notice that they differ.
//     Tables with equal records have equal hashes, in whatever order the records were added.
//   - An [Index] has no hash. It is for data that can be derived from tables.
//
// Only one goroutine may use a table, even to read it. Copies are independent, and different
// goroutines can use them. This has two consequences for records: they refer to each other by id and
// never by pointer, and nothing that a record refers to, such as a slice, may be changed in place. To
// change a record, put a new one.
//
// Iteration is in the order of the keys. A table must not be changed during an iteration.
//
// The trees are those of tidwall/btree. The hash is xxHash64 and not hash/maphash, which gives a
// different result in each process.
package cow
