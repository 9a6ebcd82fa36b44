//go:build unix

package input_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"coordd.dev/internal/platform/input"
)

// A shell passes <(command) as a pipe under /dev/fd. A pipe has no size, so the limit applies to the bytes read.
func TestReadFileLimitsPipes(t *testing.T) {
	for _, size := range []int{5, input.MaxFileSize, input.MaxFileSize + 1} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		written := make(chan error, 1)
		go func() {
			_, err := w.Write(bytes.Repeat([]byte("x"), size))
			_ = w.Close()
			written <- err
		}()
		path := fmt.Sprint("/dev/fd/", r.Fd())
		data, err := input.ReadFile(path)
		_ = r.Close()
		switch writeErr := <-written; {
		case size <= input.MaxFileSize && (err != nil || len(data) != size):
			t.Errorf("read %d of %d bytes: %v, %v", len(data), size, err, writeErr)
		case size > input.MaxFileSize && !strings.Contains(fmt.Sprint(err), path+" is larger than the allowed 8 MiB"):
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
