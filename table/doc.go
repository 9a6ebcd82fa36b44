// Package table implements maps for coordd's state machine. Applications should import
// coordd.dev/client instead.
//
// A map is like a small sync.Map whose keys and values are short byte strings. A [Table] stores all
// maps. Maps have no waiters or holders, so [Table.Do] completes every operation immediately. Methods
// such as Admit and Commit exist only to satisfy the state machine's interface, and either reject the
// request or panic.
//
// Keys and values are opaque and are compared byte by byte. Each map records a codec name, which
// ensures that all callers use the same encoding.
//
// # Invariants
//
//   - Storing or deleting an entry always produces a change with its own revision, even if the new
//     value equals the old one. Entries are never modified in any other way. The state machine assigns
//     the revisions and notifies watchers.
//   - If an operation's result lists no changes, the Table is unmodified. This is true of all reads
//     and all rejected operations.
//   - Storing the first entry creates the map and sets its codec.
//
// # Rules
//
// E8. Maps.
//
//   - A map behaves like a sync.Map whose keys and values are the encoded bytes.
//   - A map is limited to 4,096 entries and 512 KiB, so that it fits in a single message. A Range call
//     or a new watch therefore sees a consistent snapshot of the whole map.
//   - Each entry records the revision at which it was stored.
//   - The session stores the result of every write operation, so that a retry returns the same result.
//     The result is stored even if the operation changed nothing, because a failed CompareAndSwap
//     could otherwise succeed when retried.
//   - Map limits never prevent entries from being deleted.
//   - A map is kept until it is deleted, even if it is empty. Deleting a map first deletes its entries
//     one by one, so that watchers see a change for each.
package table
