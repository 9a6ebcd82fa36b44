// Package cow provides ordered copy-on-write tables. Copying a table takes constant time, regardless
// of its size. The state machine takes a snapshot by copying its tables, and keeps running while the
// copies are written to disk (rule H3).
//
//   - A [Table] stores records and maintains a running hash, which replicas compare to detect
//     divergence. Tables with the same records have the same hash, regardless of insertion order.
//   - An [Index] has no hash. Use it for data that can be derived from tables.
//
// A table is not safe for concurrent use, even for reads. Copies are independent, so different
// goroutines can use different copies. To keep them independent, records must refer to each other by
// ID rather than by pointer. Never modify a record's slices or other shared data in place; replace the
// record instead.
//
// Iteration is in key order. A table must not be modified during iteration.
//
// The implementation is based on tidwall/btree. It hashes with xxHash64, because hash/maphash gives
// different results in each process.
package cow
