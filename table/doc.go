// Package table is a part of coordd's state machine. Applications import coordd.dev/client.
//
// The package stores maps: small versions of sync.Map, in which keys and values are short byte
// strings. A [Table] is the state of all maps. Nobody waits for a map and nobody holds one, so each
// operation is done at once, by Do. The methods that package machine needs for waiters, such as
// Admit, refuse or panic.
//
// The package compares keys and values byte by byte and does not interpret them. The name of the
// codec makes sure that all callers encode them in the same way.
//
// # Invariants
//
//   - Each entry that is stored or deleted is a change with its own revision, even if the new value
//     is the same as the old one. Nothing else changes an entry. The machine gives the revisions
//     and tells the watchers.
//   - An operation without changes in its result has left the Table as it was. This includes all
//     reads and all refusals.
//   - The first entry that is stored creates its map, with the codec of that operation.
//
// # Rules
//
// E8. Maps.
//
//   - A map behaves as a sync.Map whose keys and values are the encoded bytes.
//   - A map has at most 4,096 entries and 512 KiB, so that it fits into one message. Range and the
//     start of a watch therefore see one state of the whole map.
//   - An entry has the revision of the change that stored it.
//   - The session stores the result of each operation that may change the map, even if it changed
//     nothing. A retry could otherwise find other entries and change them.
//   - No limit on maps prevents the deletion of entries.
//   - A map stays, even without entries, until it is deleted. Its entries are deleted first, one
//     change each, so that watchers see them go.
package table
