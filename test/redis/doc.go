// Package redis tests coordd's Redis-compatible port:
//
//   - Transcript tests replay the bytes sent by client libraries and compare the responses with those from a real
//     redis-server. A property test makes the same comparison for random transactions.
//   - TestClients runs the actual libraries against three coordd processes and kills the leader. It also partitions
//     nodes behind HAProxy. It requires the -full flag and some npm packages; `make test-redis` provides both.
//
// If a required program is missing, the test is skipped. When $CI is set, it fails instead.
//
// # Java
//
// The -java flag adds Jedis, Spring's RedisLockRegistry and ShedLock to TestClients. CI does not set it. The test
// then requires JDK 17 or later and Maven, which downloads the libraries:
//
//	make test-redis JAVA=1
//
// To try another release, change its version in testdata/clients/java/pom.xml.
package redis
