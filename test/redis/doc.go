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
// then requires JDK 25 and Maven 3.10, which downloads the libraries:
//
//	make test-redis JAVA=1
//
// The libraries compete for a lock while the leader is killed. These versions pass:
//
//	library                          version in the test                        also, with Lettuce 6.6.0
//	Jedis                            8.0.2
//	spring-integration-redis         7.2.1, with Lettuce 7.9.0 and with Jedis   6.5.10
//	shedlock-provider-redis-spring   7.10.1, with Lettuce 7.9.0 and with Jedis  6.7.0
//
// To try another release, change its version in testdata/clients/java/pom.xml.
package redis
