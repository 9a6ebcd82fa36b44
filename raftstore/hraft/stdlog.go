//go:build !windows

package hraft

import (
	"fmt"
	"log"
	"os"
)

// raft-wal imports github.com/coreos/pkg/capnslog, whose init function redirects Go's standard logger. Programs
// that import this package, as the tests that use coordtest do, must not notice that.
func init() { //nolint:gochecknoinits // it undoes another init function
	if fmt.Sprintf("%T", log.Writer()) == "capnslog.packageWriter" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}
