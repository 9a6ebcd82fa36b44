// Package script recognizes the Lua scripts that Redis clients use to acquire, extend, read and release
// locks.
//
// Rule S1: coordd does not run Lua. A table maps each known script to a [keyop.Op], its argument positions
// and its replies. The lookup never guesses: a wrong guess could let two clients hold a lock, whereas a
// rejected script is noticed on first use.
//
// Rule S2: a script whose SHA1 is not in the table is reduced to a canonical form and looked up again. The
// reduction removes comments and normalizes whitespace, quotes and local variable names. Scripts with the
// same reduced form behave identically. The Redis port caches the SHA1 of a script that matches this way.
//
// Rule S3: EVALSHA runs a known SHA1 immediately, without SCRIPT LOAD. An unknown SHA1 returns NOSCRIPT,
// which prompts the client to send the script's source.
//
// Rule S4: for an unknown script, EVAL and SCRIPT LOAD return an error that includes its SHA1.
//
// A script that can set a key always fails if the TTL is 0. In Redis, the outcome depends on the key's state.
//
// The package is pure. It neither encodes replies nor accesses lock state. It contains only hashes of other
// projects' scripts, never their source.
//
// # Unsupported scripts
//
// These scripts have no equivalent op:
//
//   - rueidislock's ForceWithContext takes a key from its holder.
//   - Spring's PUB_SUB_LOCK publishes a message when it releases a key.
//   - redlock-universal's acquireBatch gives each key a different value, and its automatic extension extends
//     a key only if a minimum TTL remains.
//
// # Adding a script
//
// Save the script to a file, byte for byte as the client sends it. You can capture it with MONITOR on a real
// Redis server. Then run
//
//	go test ./internal/node/redis/script -v -run TestDescribeFile -args -file /path/to/script.lua
//
// to print the row for table.go. Work out what the script does and returns when the key is absent, has the
// caller's value, or has another value, both with and without a TTL. The table groups scripts by meaning, so
// add the row to the group with exactly this behavior. If there is none, define a new meaning from an op in
// ops.go and a reply in answers.go, and add a case to TestMeanings.
package script
