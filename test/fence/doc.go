// Package fence tests coordd.dev/client/fence with SQLite, PostgreSQL and a suspended client process.
// The tests live in a separate package so that users of the client do not depend on the database
// drivers.
//
// The tests start their own PostgreSQL server, and need a C compiler to build SQLite. If PostgreSQL or
// the compiler is missing, the affected tests are skipped. When $CI is set, they fail instead.
package fence
