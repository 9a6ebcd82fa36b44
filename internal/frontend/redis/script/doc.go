// Package script recognizes the Lua scripts that Redis clients use to acquire, extend, read and release
// locks.
//
// Rule S1: coordd does not run Lua. Instead, a table maps each known script to its equivalent
// [keyop.Op], its argument positions and its replies. coordd never guesses what a script does. A wrong
// guess could silently let two clients hold the same lock, whereas a rejected script is noticed on
// first use.
//
// Rule S2: a script whose SHA1 is not in the table is reduced to a canonical form and looked up again. The
// reduction removes comments and normalizes whitespace, quotes and local variable names. Scripts with the
// same reduced form behave identically. The Redis port caches the SHA1 of a script that matches this way.
//
// Rule S3: if EVALSHA names a known script, the script runs without a prior SCRIPT LOAD. If the script
// is unknown, the reply is NOSCRIPT, which prompts the client to send the script's source.
//
// Rule S4: for an unknown script, EVAL and SCRIPT LOAD return an error that includes its SHA1.
//
// If a script can set a key, coordd always rejects a TTL of 0. In Redis, whether the same call fails
// depends on the key's current state.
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
//   - Two scripts from redlock-universal. Its acquireBatch script gives each key a different value.
//     Its auto-extension script requires the key to have a minimum remaining TTL.
//
// # Adding a script
//
// Save the script to a file, exactly as the client sends it. You can capture it with MONITOR on a real
// Redis server. Then generate its row for table.go:
//
//	go test ./internal/frontend/redis/script -v -run TestDescribeFile -args -file /path/to/script.lua
//
// Next, work out how the script behaves in three cases: the key is absent, it has the caller's value,
// or it has another value. Consider keys both with and without a TTL.
//
// The table groups scripts by behavior. Add the row to the group that matches exactly. If no group
// matches, define a new one by combining an operation from ops.go with a reply from answers.go. Then
// add a case for the new group to TestMeanings.
package script
