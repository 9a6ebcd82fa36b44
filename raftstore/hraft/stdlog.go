//go:build !windows

package hraft

import (
	"fmt"
	"log"
	"os"
)

// raft-wal imports github.com/coreos/pkg/capnslog, whose init function redirects Go's standard logger. Undo
// that, so that it does not affect programs that import this package, such as tests that use coordtest.
func init() { //nolint:gochecknoinits // it undoes another init function
	if fmt.Sprintf("%T", log.Writer()) == "capnslog.packageWriter" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}
