// Package backup reads and writes backup files. A backup contains a snapshot of the state machine at one log
// index, and a header that describes the snapshot. A [Schedule] writes backups periodically.
//
// A file consists of:
//
//	magic    16 bytes, "coordd backup 1\n"
//	frame    the header, as JSON
//	frame    the snapshot, in as many frames as it needs
//	...
//	end      an empty frame
//	sum      the SHA-256 of everything before it, 32 bytes
//
// A frame consists of the payload length (uint32), a checksum (uint32) and the payload. Integers are
// little-endian. The checksum is a running CRC-32C over all payloads so far. This lets a reader detect
// missing, duplicated and reordered frames.
//
// Invariants:
//
//  1. A [Reader] returns data only from frames whose checksum is valid. It returns io.EOF only if the SHA-256
//     also matches and there is no trailing data.
//  2. A corrupt file yields [ErrDamaged], with the cause and location. Errors from the underlying reader are
//     passed through. A file in a newer format yields [ErrNewer]. Newer formats are recognizable because
//     every format begins with "coordd backup" and a version number, and ends with the SHA-256.
//  3. A Reader buffers at most one frame, even if the lengths in the file are corrupt.
//  4. A Schedule deletes only backups that match its own naming scheme, and only after a newer one has been
//     verified and is on disk. It chooses them by age, never because it failed to read them.
//
// This package treats snapshots as opaque. It does not reuse the snapshot file format in
// raftstore/hraft, because the requirements differ. Snapshot files are read only by nodes of the same
// cluster, whereas backups must remain readable by later releases.
package backup
