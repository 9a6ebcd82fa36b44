// Package script knows the Lua scripts by which Redis clients take, extend, read and free locks.
//
// Rule S1: coordd runs no Lua. A table says for each known script which [keyop.Op] it is, where its
// arguments stand, and what it answers. The table never guesses: a wrong guess could let two clients hold
// a lock, but a refusal is noticed when the script is first used.
//
// Rule S2: a text whose SHA1 is not in the table is reduced and looked up again. The reduction removes
// comments, and makes spacing, quotes and the names of local variables uniform. Two texts with the same
// reduced form do the same. The port remembers the SHA1 of such a text.
//
// Rule S3: EVALSHA of a known SHA1 runs at once, without SCRIPT LOAD. Any other SHA1 gets NOSCRIPT, after
// which clients send the text.
//
// Rule S4: EVAL and SCRIPT LOAD of an unknown text get an error that names its SHA1.
//
// A script that may set a key gets an error for a TTL of 0. In Redis that depends on the state of the key.
//
// The package is pure. It knows neither the encoding of replies nor the state of any lock. It contains
// hashes of the scripts of other projects, and never their texts.
//
// # Scripts that stay unknown
//
// No op does what these do:
//
//   - rueidislock's ForceWithContext takes a key from its holder.
//   - Spring's PUB_SUB_LOCK publishes a message when it frees a key.
//   - redlock-universal's acquireBatch gives each key another value, and its automatic extension extends a
//     key only if a certain time remains.
//
// # Adding a script
//
// Save the text in a file, byte for byte as the client sends it; MONITOR on a real Redis shows it. Then run
//
//	go test ./internal/node/redis/script -v -run TestDescribeFile -args -file /path/to/script.lua
//
// which prints the row for table.go. Find out what the script does and answers if the key is absent, has
// the caller's value, or has another value, with and without a TTL. Put the row under the meaning that does
// exactly this. If there is none, make one of an op in ops.go and an answer in answers.go, and add a case
// to TestMeanings.
package script
