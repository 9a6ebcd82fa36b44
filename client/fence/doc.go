// Package fence protects data against late writes of processes that have lost their lock.
//
// A process can be paused after it has acquired a lock, for example by its scheduler or a slow
// disk. Its lease expires, another process gets the lock, and then the first one continues and
// writes. No lock service can prevent that write. The place where the data is stored can: each
// exclusive hold has a fencing token, which is greater than that of all earlier holds of the lock.
// The store remembers the greatest token that it has seen and refuses writes with a smaller one.
// This check and the write must happen in one atomic step.
//
// The store refuses the earlier holder only once it has seen the token of the later one. So if a
// write depends on a read, check the token before that read too. Otherwise a late write can land
// between the two, and is overwritten.
//
// Choose the check that fits the store:
//
//   - For a transaction in a database, use a [Table], and check before you read.
//   - For one row whose new values depend on no earlier read, a column for the token and a condition
//     in the UPDATE are enough. See [Changed].
//   - For data in the memory of one process, use a [Guard].
//   - If another service owns the data, send it the token with [Transport], or with package
//     fence/grpcfence for gRPC. The service gets it from [Handler] and uses one of the checks
//     above.
//
// Only exclusive holds have a token. Read locks and semaphore permits can have several valid
// holders at a time, so their token is 0, and every check refuses it.
package fence
