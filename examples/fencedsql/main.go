// Fencedsql shows how a fencing token protects a SQL database from stale writes.
//
//	go run ./examples/fencedsql
//	go run ./examples/fencedsql -unfenced    # what happens without the token
//
// The program starts a coordd node and two writer processes. Writer A acquires the lock and confirms
// that the lock is still valid. It is then suspended with SIGSTOP until its lease expires. Writer B
// acquires the lock and writes. When A resumes, it also attempts to write, unaware that it has lost
// the lock. The database rejects the write because A's token is lower than B's.
//
// The code to copy is in writer.go. The example requires a C compiler to build SQLite.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

// role is the environment variable with the name of the writer. It is set in the processes of the
// writers.
const role = "FENCEDSQL_WRITER"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	unfenced := flag.Bool("unfenced", false, "write without checking the fencing token")
	flag.Parse()
	var err error
	if name := os.Getenv(role); name != "" {
		err = write(ctx, name, *unfenced)
	} else {
		err = scenario(ctx, os.Stdout, *unfenced)
	}
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "fencedsql: %v\n", err)
		os.Exit(1)
	}
}
