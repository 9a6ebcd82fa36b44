package admin

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"runtime"
	"strings"
	"sync"
	"time"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/platform/durable"
)

// A debugArchive is a .tar.gz file. All its files are in one folder, so that it can be unpacked anywhere.
type debugArchive struct {
	file *durable.File
	root string
	now  time.Time

	mu      sync.Mutex
	gzip    *gzip.Writer
	tar     *tar.Writer
	folders map[string]bool
}

// createDebugArchive creates an archive that only its owner can read. It fails if the file exists. The
// caller must close the archive's file.
func createDebugArchive(name string) (*debugArchive, error) {
	f, err := durable.Create(name, false)
	if err != nil {
		return nil, err
	}
	root := safeFileName(strings.TrimSuffix(strings.TrimSuffix(path.Base(name), ".gz"), ".tar"))
	d := &debugArchive{file: f, root: root, now: time.Now(), gzip: gzip.NewWriter(f), folders: make(map[string]bool)}
	d.tar = tar.NewWriter(d.gzip)
	return d, nil
}

// folder returns a unique folder name for a node's files, even if two nodes have the same name.
func (d *debugArchive) folder(node string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := safeFileName(node)
	for i := 2; d.folders[name]; i++ {
		name = fmt.Sprintf("%s-%d", safeFileName(node), i)
	}
	d.folders[name] = true
	return name
}

func (d *debugArchive) add(name string, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := &tar.Header{Name: d.root + "/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: d.now, Format: tar.FormatPAX}
	if err := d.tar.WriteHeader(h); err != nil {
		return err
	}
	_, err := d.tar.Write(data)
	return err
}

// commit completes the archive, gives it its name, and returns its size.
func (d *debugArchive) commit() (int64, error) {
	if err := errors.Join(d.tar.Close(), d.gzip.Close()); err != nil {
		return 0, err
	}
	info, err := d.file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), d.file.Commit()
}

// safeFileName sanitizes a name for use as a file name. Names come from the nodes, so path separators must
// be replaced.
func safeFileName(name string) string {
	name = strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '-', r == '_', r == '.':
			return r
		}
		return '_'
	}, name)
	if name = strings.TrimLeft(name, "."); name == "" {
		return "unnamed"
	}
	return name[:min(len(name), 100)]
}

// ownView holds coordctl's own observations, as opposed to data from the nodes.
type ownView struct {
	Time     time.Time       `json:"time"`
	Version  string          `json:"version"`
	Platform string          `json:"platform"`
	TLS      bool            `json:"tls"`
	Token    bool            `json:"token"` // whether a token is configured
	Nodes    []debugNodeJSON `json:"nodes"`
}

// addOwnFiles adds the files that are not from a node.
func (d *debugArchive) addOwnFiles(a *app.App, status *statusJSON, nodes []debugNodeJSON, names bool) error {
	view, err := json.MarshalIndent(ownView{
		Time: d.now.UTC(), Version: a.Version, Platform: runtime.GOOS + "/" + runtime.GOARCH,
		TLS: a.UsesTLS(), Token: a.UsesToken(), Nodes: nodes,
	}, "", "  ")
	if err != nil {
		return err
	}
	machine, err := json.MarshalIndent(status, "", "  ")
	if err != nil {
		return err
	}
	var text bytes.Buffer
	_ = app.WriteTable(&text, func(t *app.Table) { writeStatus(t, status) }) // writes to a buffer cannot fail
	hashes := "Object and client names are replaced with hashes such as name-0123456789ab. Hashes are consistent\n" +
		"within this archive but differ between archives. In log.txt, a name is replaced only if it is quoted\n" +
		"or was in use when the archive was created, so some names may remain."
	if names {
		hashes = "Object and client names are included because coordctl debug was run with --names."
	}
	return errors.Join(d.add("coordctl.json", append(view, '\n')), d.add("status.json", append(machine, '\n')),
		d.add("status.txt", text.Bytes()), d.add("README.txt", fmt.Appendf(nil, debugReadme, hashes)))
}

const debugReadme = `This archive contains diagnostics from a coordd cluster, for use in a bug report.
It was created by "coordctl debug". Review it before sharing it.

WHAT IS EXCLUDED

Passwords, tokens, private keys, the contents of files referenced by the settings, and all data
stored in maps, channels and elections.

%s

Node names and addresses, file paths, and host names in certificates are not redacted.

WHAT IS INCLUDED

status.txt         the output of "coordctl status"; status.json has more details
coordctl.json      connection errors, round-trip times and clock skew

Each node that responded has its own directory, which contains:

clock.txt          the time on the node's clock
objects.json       the number of objects of each kind, and the calls that have waited longest
version.json       coordd, Go and library versions
settings.json      effective settings, and Go and OpenTelemetry environment variables
readiness.txt      results of the /readyz checks
engine.json        the state of the replicated log
certificates.json  subject, hosts and expiry of each certificate
machine.json       CPUs, memory, free disk space, kernel and limits
metrics.txt        metrics in Prometheus format
log.txt            the most recent log output, up to 1 MiB
goroutines.txt     stack traces of all goroutines
heap.pprof         a heap profile; open it with "go tool pprof"
status.json        the node's response to "coordctl status"
`
