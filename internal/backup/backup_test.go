package backup_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"coordd.dev/internal/backup"
)

var update = flag.Bool("update", false, "write the golden file again")

func testHeader() backup.Header {
	return backup.Header{
		Version: "0.9", Cluster: "4f2c", Index: 1 << 60, Term: 7, Clock: 12345, TakenAt: 1_790_000_000_000,
		GreatestToken: 1 << 62, Sessions: 3, LongestLease: 10e9, StateHash: "00c0ffee",
	}
}

// newBackup returns the bytes of a backup with the given snapshot.
func newBackup(t testing.TB, snapshot []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := backup.NewWriter(&b, testHeader())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(w, iotest.HalfReader(bytes.NewReader(snapshot))); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func testSnapshot(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i * i >> 3)
	}
	return b
}

// Snapshots of several lengths are written and read again, by readers that return the data in
// different ways.
func TestRoundTrip(t *testing.T) {
	for _, n := range []int{0, 1, backup.MaxFrame - 1, backup.MaxFrame, backup.MaxFrame + 1, 3*backup.MaxFrame + 10} {
		file := newBackup(t, testSnapshot(n))
		for name, from := range map[string]io.Reader{
			"in one piece": bytes.NewReader(file), "byte by byte": iotest.OneByteReader(bytes.NewReader(file)),
			"with io.EOF": iotest.DataErrReader(bytes.NewReader(file)),
		} {
			r, err := backup.NewReader(from)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(r)
			if err != nil || !bytes.Equal(got, testSnapshot(n)) || r.Header() != testHeader() {
				t.Errorf("snapshot of %d bytes, %s: read %d bytes with the header %+v, %v", n, name, len(got), r.Header(), err)
			}
		}
		if _, size, err := backup.Inspect(iotest.OneByteReader(bytes.NewReader(file))); err != nil || size != int64(len(file)) {
			t.Errorf("Inspect verified %d bytes, want %d: %v", size, len(file), err)
		}
	}
}

// Later versions must be able to read the files of this one.
func TestGolden(t *testing.T) {
	const path = "testdata/backup-1"
	if *update {
		if err := os.WriteFile(path, newBackup(t, testSnapshot(1000)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err != nil || r.Header() != testHeader() || !bytes.Equal(got, testSnapshot(1000)) {
		t.Errorf("read %d bytes with the header %+v, %v", len(got), r.Header(), err)
	}
	if !bytes.Equal(file, newBackup(t, testSnapshot(1000))) {
		t.Error("the format has changed: a new backup differs from the golden file")
	}
}

// The file is cut at each byte, has each bit flipped, and has something appended. The Reader
// notices all of it and never returns damaged data.
func TestDamageIsFound(t *testing.T) {
	snapshot := testSnapshot(300)
	file := newBackup(t, snapshot)
	wantDamaged := func(damage string, offset int, b []byte) {
		t.Helper()
		r, err := backup.NewReader(bytes.NewReader(b))
		var got []byte
		if err == nil {
			got, err = io.ReadAll(r)
		}
		if !errors.Is(err, backup.ErrDamaged) || !bytes.HasPrefix(snapshot, got) {
			t.Errorf("%s at byte %d: read %d bytes, %v, want ErrDamaged", damage, offset, len(got), err)
		}
		if _, _, again := backup.Inspect(bytes.NewReader(b)); !errors.Is(again, backup.ErrDamaged) || again.Error() != err.Error() {
			t.Errorf("%s at byte %d: Inspect returned %v, want %v", damage, offset, again, err)
		}
	}
	for i := range file {
		wantDamaged("cut", i, file[:i])
		for bit := range 8 {
			bad := bytes.Clone(file)
			bad[i] ^= 1 << bit
			wantDamaged("flipped bit", i, bad)
		}
	}
	wantDamaged("appended byte", len(file), append(bytes.Clone(file), 0))
	wantDamaged("appended copy", len(file), append(bytes.Clone(file), file...))
}

func TestDamageIsDescribed(t *testing.T) {
	file := newBackup(t, testSnapshot(300))
	flipped := bytes.Clone(file)
	flipped[len(flipped)-100] ^= 1
	sum := bytes.Clone(file)
	sum[len(sum)-1] ^= 1
	long := bytes.Clone(file)
	long[18] = 0xff
	for want, b := range map[string][]byte{
		"truncated after 100 bytes": file[:100],
		"unrecognized file format":  []byte("coordsn1 and so on"),
		"checksum mismatch":         flipped,
		"the stored SHA-256 is":     sum,
		"data after the end":        append(bytes.Clone(file), '\n'),
		"the limit is 65536":        long,
	} {
		if _, _, err := backup.Inspect(bytes.NewReader(b)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Inspect returned %v, want %q", err, want)
		}
	}
}

// An error of the disk or the network does not mean that the file is damaged.
func TestErrorsOfReaderAndWriterArePassedOn(t *testing.T) {
	file := newBackup(t, testSnapshot(300))
	broken := errors.New("broken")
	for n := range file {
		_, _, err := backup.Inspect(io.MultiReader(bytes.NewReader(file[:n]), iotest.ErrReader(broken)))
		if !errors.Is(err, broken) || errors.Is(err, backup.ErrDamaged) {
			t.Fatalf("reader fails after %d bytes: Inspect returned %v", n, err)
		}
	}
	for n := range file {
		w, err := backup.NewWriter(&fullDisk{n}, testHeader())
		if err == nil {
			_, err = w.Write(testSnapshot(300))
		}
		if err == nil {
			err = w.Close()
		}
		if !errors.Is(err, errFull) {
			t.Fatalf("disk is full after %d bytes: error is %v", n, err)
		}
	}
}

var errFull = errors.New("full")

// A fullDisk accepts a limited number of bytes.
type fullDisk struct{ free int }

func (f *fullDisk) Write(b []byte) (int, error) {
	n := min(len(b), f.free)
	f.free -= n
	if n < len(b) {
		return n, errFull
	}
	return n, nil
}

func FuzzRead(f *testing.F) {
	f.Add(newBackup(f, testSnapshot(100)))
	f.Add(newBackup(f, nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, size, err := backup.Inspect(bytes.NewReader(b))
		if err != nil && !errors.Is(err, backup.ErrDamaged) {
			t.Fatalf("error %v is not ErrDamaged", err)
		}
		if err == nil && size != int64(len(b)) {
			t.Fatalf("the backup was accepted after %d of %d bytes", size, len(b))
		}
	})
}

// An intact backup of a later format is not reported as damaged.
func TestLaterFormat(t *testing.T) {
	withSum := func(body []byte) []byte {
		sum := sha256.Sum256(body)
		return append(bytes.Clone(body), sum[:]...)
	}
	for name, test := range map[string]struct {
		file []byte
		want error
	}{
		"later format":            {withSum([]byte("coordd backup 2\nwhatever it may be")), backup.ErrNewer},
		"much later format":       {withSum([]byte("coordd backup 12\nwhatever it may be")), backup.ErrNewer},
		"wrong SHA-256":           {append(withSum([]byte("coordd backup 2\nwhatever it may be")), 0), backup.ErrDamaged},
		"later format, cut short": {[]byte("coordd backup 2\nwhat"), backup.ErrDamaged},
		"not a number":            {withSum([]byte("coordd backup x\nwhatever it may be")), backup.ErrDamaged},
	} {
		if _, _, err := backup.Inspect(iotest.OneByteReader(bytes.NewReader(test.file))); !errors.Is(err, test.want) {
			t.Errorf("%s: Inspect returned %v, want %v", name, err, test.want)
		}
	}
}
