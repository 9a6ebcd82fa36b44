// Package fence protects data against late writes from processes that have lost their lock.
//
// A process can stall while holding a lock, for example because of scheduling delays or a slow disk.
// Its lease expires, another process acquires the lock, and then the first process resumes and writes.
// No lock service can prevent that write, but the data store can.
//
// Every exclusive acquisition of a lock comes with a fencing token that is higher than all earlier
// ones. The store remembers the highest token it has seen and rejects writes with a lower one. The
// check and the write must be atomic.
//
// The store can reject the old holder only after it has seen the new holder's token. In a
// read-modify-write operation, you must therefore check the token before the read as well as the
// write. Otherwise the old holder could write between the two steps, and you would silently overwrite
// its change.
//
// Choose the check that suits your store:
//
//   - For a database transaction, use a [Table] and check the token before reading.
//   - For a single-row update that does not depend on an earlier read, add a token column and a
//     condition to the UPDATE. See [Changed].
//   - For in-memory data in a single process, use a [Guard].
//   - If another service owns the data, send it the token with [Transport], or with package
//     fence/grpcfence for gRPC. The service extracts the token with [Handler] and applies one of the
//     checks above.
//
// Only exclusive holds have a token. Read locks and semaphores can have several holders at once, so
// their token is 0. All checks in this package reject a token of 0.
package fence
