// Package fence tests coordd.dev/client/fence with SQLite, PostgreSQL and a suspended client process.
// The tests live in a separate package so that users of the client do not depend on the database
// drivers.
//
// The tests start their own PostgreSQL server. If PostgreSQL or the C compiler needed for SQLite is
// missing, they are skipped, or fail if CI is set.
package fence
