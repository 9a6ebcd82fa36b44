// Package redis serves Redis clients. It implements the subset of RESP2 and RESP3 that lock libraries use. It
// translates each command or known script into a [keyop.Op], passes the op to package keys, and formats the
// reply. It makes no locking or authorization decisions. The user documentation is in docs/redis.md.
//
//	port.go      listeners, TLS handshake, shutdown; health.go closes connections that cannot be served
//	conn.go      connection lifecycle; input.go reads ahead
//	commands.go  command table; errors.go defines the error replies
//	set.go       SET; keycommands.go implements the other key commands; execute.go runs their ops
//	eval.go      scripts; transaction.go implements MULTI and WATCH
//	greeting.go  connection setup commands; info.go describes the server to clients
//
// # Rules
//
// R1. Key k maps to lock k, or to lock "dbN:k" in database N > 0. Package keys shortens keys that are not
// valid lock names.
//
// R10. A lock held by a native client or by another principal appears as an existing key. GET returns
// [keys.ForeignValue], and PTTL returns the remaining lease time. No command can release or extend a native
// client's hold.
//
// R11. COORD.TOKEN k v returns the fencing token if k is held with the value v, and nil otherwise. The token
// is a string, because JavaScript would round a number above 2^53.
//
// R12. The password is a token from the credentials file, and the user name is the token's principal or
// "default". Denied commands return -NOAUTH, -WRONGPASS or -NOPERM. Without a credentials file, AUTH is an
// error.
//
// R13. The port uses the same certificates and rules as the client port. A "POST" or "Host:" command
// closes the connection. This blocks HTTP requests from web pages, which can reach loopback addresses.
//
// R14. Clients may connect to any node. Each node presents itself as a standalone Redis 8.4.0 master, and
// never redirects.
//
// R16. Commands on a connection are executed in order, and replies are sent in the same order. Command size
// and buffered input are limited. Handshakes, authentication and writes have timeouts.
//
// R19. If the node is unavailable for one second, PING starts returning -LOADING and INFO reports
// loading:1. Until the node recovers, it also closes all connections every two seconds. This lets
// clients reconnect to another node.
//
// If a connection's credentials become invalid, the client has one to two seconds to reauthenticate
// before the connection is closed.
//
// R20. A transaction is either translated into a single operation or rejected as a whole. WATCH reads
// the key's stamp, which is used to detect later changes (rule R18).
//
// S3. If EVALSHA names a known script, the script runs immediately. Otherwise, the reply is -NOSCRIPT,
// which prompts the client to send the script's source.
//
// S4. EVAL and SCRIPT LOAD return an error for an unknown script.
//
// # Invariants
//
//  1. An error reply means that the command had no effect. If the outcome is unknown, the connection is
//     closed without a reply (rule R5).
//  2. Each connection has two goroutines. One executes commands and writes replies. The other only
//     reads, so that it can detect a disconnect while a command is waiting for the cluster (rule R6).
//  3. If a client disconnects, its pending commands are still executed, but execution stops at the
//     first command that tries to acquire a lock. If a client half-closes its connection, it still
//     receives all replies.
//  4. A later command never delays a reply: replies are flushed before blocking on the cluster or on input.
//  5. Command arguments are never logged, because they could contain a password.
package redis
