//go:build !unix

package durable

import (
	"errors"
	"os"
)

// tryLock exists so that package coordtest compiles. The programs that write files run only on Unix.
func tryLock(*os.File, bool) error { return errors.ErrUnsupported }
