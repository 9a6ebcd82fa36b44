// Command passer hits a failpoint three times and prints whether it was delayed.
package main

import (
	"os"
	"time"

	"coordd.dev/internal/platform/failpoint"
)

func main() {
	rest, err := failpoint.Configure(os.Environ())
	if err != nil {
		println(err.Error())
		os.Exit(2)
	}
	for range 3 {
		start := time.Now()
		failpoint.Here(failpoint.VoteWritten)
		println("passed", time.Since(start) > 10*time.Millisecond)
	}
	println("variables taken:", len(os.Environ())-len(rest))
}
