package compat

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/internal/testenv"
)

func readFile(t *testing.T, file string) []byte {
	t.Helper()
	data, err := os.ReadFile(file)
	testenv.Must(t, err)
	return data
}

func writeFile(t *testing.T, file string, data []byte) {
	t.Helper()
	testenv.Must(t, os.WriteFile(file, data, 0o600))
}

func writeJSON(t *testing.T, file string, value any) {
	t.Helper()
	text, err := json.MarshalIndent(value, "", "\t")
	testenv.Must(t, err)
	writeFile(t, file, append(text, '\n'))
}

// pack writes the files below dir into an archive.
func pack(t *testing.T, dir, file string) {
	t.Helper()
	out, err := os.Create(file)
	testenv.Must(t, err)
	zipped, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	testenv.Must(t, err)
	archive := tar.NewWriter(zipped)
	testenv.Must(t, archive.AddFS(os.DirFS(dir)), archive.Close(), zipped.Close(), out.Close())
}

// unpack writes the files of an archive below dir. Long runs of zeros, which the files of a log
// end with, become holes.
func unpack(t *testing.T, file, dir string) {
	t.Helper()
	in, err := os.Open(file)
	testenv.Must(t, err)
	defer in.Close()
	zipped, err := gzip.NewReader(in)
	testenv.Must(t, err)
	archive := tar.NewReader(zipped)
	for {
		head, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		testenv.Must(t, err)
		to := filepath.Join(dir, filepath.FromSlash(head.Name))
		if head.FileInfo().IsDir() {
			err = os.MkdirAll(to, 0o700)
		} else {
			err = errors.Join(os.MkdirAll(filepath.Dir(to), 0o700), writeSparse(to, archive, head.Size))
		}
		testenv.Must(t, err)
	}
}

func writeSparse(file string, from io.Reader, size int64) error {
	out, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	buf := make([]byte, 64<<10)
	for at := int64(0); at < size; {
		n, err := io.ReadFull(from, buf[:min(int64(len(buf)), size-at)])
		if err != nil {
			return err
		}
		for _, b := range buf[:n] {
			if b != 0 {
				if _, err := out.WriteAt(buf[:n], at); err != nil {
					return err
				}
				break
			}
		}
		at += int64(n)
	}
	return out.Truncate(size)
}
