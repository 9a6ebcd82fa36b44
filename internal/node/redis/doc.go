// Package redis is the port for Redis clients. It speaks the part of RESP2 and RESP3 that lock libraries use,
// turns each command or known script into a [keyop.Op], passes it to package keys, and words the reply. It
// decides nothing about locks or rights. docs/redis.md describes it for users.
//
//	port.go      listeners, the TLS handshake, stopping; health.go ends connections that cannot be served
//	conn.go      the life of a connection; input.go reads ahead
//	commands.go  the table of commands; errors.go has the replies that are errors
//	set.go       SET; keycommands.go has the other commands about keys; execute.go runs their ops
//	eval.go      scripts; transaction.go has MULTI and WATCH
//	greeting.go  what clients send on connecting; info.go describes the server to them
//
// # Rules
//
// R1. Key k is lock k. In database n > 0 it is lock "dbN:k". Package keys shortens a key that is no valid name.
//
// R10. A lock of a native client, or a key of another principal, exists. GET shows [keys.ForeignValue], and
// PTTL what remains of its lease. No command ends or extends a native hold.
//
// R11. COORD.TOKEN k v answers the fencing token if v holds k, and otherwise nil. The token is a string,
// because JavaScript would round a number above 2^53.
//
// R12. The password is a token of the credentials file, and the user is its principal or "default". Refusals
// are -NOAUTH, -WRONGPASS and -NOPERM. Without a credentials file AUTH is an error.
//
// R13. The port has the certificates and rules of the client port. "POST" or "Host:" as a command closes the
// connection, because web pages can send requests to loopback.
//
// R14. Any node may be asked. Each calls itself a standalone master of version 8.4.0, and never redirects.
//
// R16. The commands of a connection are executed and answered in order. The size of a command, the input that
// waits, and the time for a handshake, for AUTH and for a write all have limits.
//
// R19. When the node has been unable to serve for a second, PING gets -LOADING and INFO has loading:1. After two
// seconds, and every two from then on, it ends all connections. A connection also ends one to two seconds after its
// credentials have lost their validity, unless it authenticates again.
//
// R20. A transaction becomes one op, or is refused as a whole. WATCH reads the stamp of a key (rule R18).
//
// S3. EVALSHA of a known SHA1 runs at once. Any other gets -NOSCRIPT, after which clients send the text.
//
// S4. EVAL and SCRIPT LOAD of an unknown text get an error.
//
// # Invariants
//
//  1. An error reply means that the command had no effect. If the outcome is unknown, the connection is closed
//     without a reply (rule R5).
//  2. Each connection has two goroutines. One executes commands and writes replies. The other only reads, so that
//     the end of the connection is noticed while a command waits for the cluster (rule R6).
//  3. Commands that arrived before the end of a connection are still executed, up to the first that takes a lock. A
//     client that closes only its sending side gets all replies.
//  4. No reply waits for a later command: replies are sent before each wait for the cluster or for input.
//  5. No argument of a command is logged, because it could be a password.
package redis
