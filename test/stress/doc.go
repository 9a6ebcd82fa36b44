// Command stress finds flaky tests. It repeats tests under varying goroutine schedules and reports the failure
// rate of each test that failed.
//
//	make stress                                       the quick tier, for ten minutes
//	make stress PKG='./client ./coordtest'            some packages
//	make stress PKG=./client RUN=Flight               some tests
//	make stress STRESSFLAGS='-duration 1h -v'         longer, and list the tests that passed too
//	make stress PKG=./client STRESSFLAGS=-race        with the race detector, which also shuffles Go's run queues
//	make stress PKG=./test/e2e RUN=Cron STRESSFLAGS='-short=false -count 20'
//	                                                  tests with real processes
//
// Every test runs at least once. After that, all tests get an equal share of the time, so cheap tests run most
// often. A test is finished after -count runs. Ctrl-C stops early and prints the report.
//
// A test runs in batches, each in a new process. The batches differ in GOMAXPROCS and GOGC: more threads than CPUs
// make the kernel preempt goroutines at arbitrary points, and each garbage collection reorders the run queues.
// This matters even in a testing/synctest bubble, which fixes the time but not the order of goroutines.
//
// A crash or a timeout counts as one failed run. The output of each test's first failure is saved to a file.
// Schedules cannot be replayed; to confirm a fix, repeat the test many more times than it took to fail.
package main
