// Package backup reads and writes backup files. A backup has the snapshot of the state machine at
// one log index, and a header that describes it. A [Schedule] writes them at regular times.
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
// A frame is the length of its content (uint32), a checksum (uint32) and the content. Numbers are
// little endian. The checksum is the CRC-32C of the contents of all frames up to this one, so that
// a frame that is missing, repeated or in the wrong place is noticed.
//
// Invariants:
//
//  1. A [Reader] returns only data from frames with the right checksum. It returns io.EOF only if the
//     SHA-256 is right too, and nothing follows it.
//  2. If a file is damaged, the error is [ErrDamaged] with the reason and the place. An error of
//     the underlying reader is passed on. If a later version of coordd has written the file in
//     another format, the error is [ErrNewer]. That can be recognized, because all formats begin
//     with "coordd backup" and their number, and end with the SHA-256.
//  3. Reading needs memory for one frame only, even if the lengths in the file are wrong.
//  4. A Schedule deletes only files with the names that it gives, and a backup only after a newer one
//     is verified and on disk.
//
// The package does not know what a snapshot contains. The snapshots of package raftstore/hraft have
// a format of their own, because only nodes of the same cluster read them, while a backup must stay
// readable for later versions.
package backup
