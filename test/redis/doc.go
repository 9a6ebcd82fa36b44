// Package redis contains only tests of the port for Redis clients:
//
//   - The transcripts have the bytes that client libraries send, and compare the answers with those of a real
//     redis-server. A property test does the same with random transactions.
//   - TestClients runs the libraries themselves against three coordd processes, and kills the leader. It also
//     cuts nodes off behind HAProxy. It needs the flag -full and some npm packages; `make test-redis` takes care of both.
//
// A test whose program is missing is skipped, or fails if CI is set.
package redis
