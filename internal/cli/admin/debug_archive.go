package admin

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"runtime"
	"strings"
	"sync"
	"time"

	"coordd.dev/internal/cli/app"
)

// A debugArchive is a .tar.gz file. All its files are in one folder, so that it can be unpacked anywhere.
type debugArchive struct {
	file *os.File
	root string
	now  time.Time

	mu      sync.Mutex
	gzip    *gzip.Writer
	tar     *tar.Writer
	folders map[string]bool
}

// createDebugArchive returns an error if the file exists. Only the user may read it.
func createDebugArchive(name string) (*debugArchive, error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	root := safeFileName(strings.TrimSuffix(strings.TrimSuffix(path.Base(name), ".gz"), ".tar"))
	d := &debugArchive{file: f, root: root, now: time.Now(), gzip: gzip.NewWriter(f), folders: make(map[string]bool)}
	d.tar = tar.NewWriter(d.gzip)
	return d, nil
}

// folder returns the folder for the files of a node. Two nodes can have the same name.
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

// close completes the archive and returns its size.
func (d *debugArchive) close() (size int64, err error) {
	err = errors.Join(d.tar.Close(), d.gzip.Close())
	if info, e := d.file.Stat(); e == nil {
		size = info.Size()
	}
	return size, errors.Join(err, d.file.Close())
}

// remove deletes an archive that is not complete.
func (d *debugArchive) remove() error {
	_ = d.file.Close() // the file is not needed, and close may have closed it
	return os.Remove(d.file.Name())
}

// safeFileName returns a name without separators, because a node has chosen it.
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

// ownView is what coordctl itself has seen.
type ownView struct {
	Time     time.Time       `json:"time"`
	Version  string          `json:"version"`
	Platform string          `json:"platform"`
	TLS      bool            `json:"tls"`
	Token    bool            `json:"token"` // whether there is one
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
	_ = app.WriteTable(&text, func(t *app.Table) { writeStatus(t, status) }) // a buffer accepts everything
	hashes := "Hashes such as name-0123456789ab replace the names of objects and clients. The same name has the\n" +
		"same hash in all files of this archive, and another one in every other archive. In log.txt, names are\n" +
		"replaced where they stand in quotation marks or were in use; others may remain."
	if names {
		hashes = "The names of objects and clients are included, because coordctl debug ran with --names."
	}
	return errors.Join(d.add("coordctl.json", append(view, '\n')), d.add("status.json", append(machine, '\n')),
		d.add("status.txt", text.Bytes()), d.add("README.txt", fmt.Appendf(nil, debugReadme, hashes)))
}

const debugReadme = `This archive describes a coordd cluster, to help its maintainers to understand a fault.
"coordctl debug" made it. Look through it before you send it to anybody.

WHAT IS NOT IN IT

Passwords, tokens, private keys, the content of the files that the settings name, and everything
that is stored in maps, channels and elections.

%s

Names and addresses of nodes, paths of files, and host names in certificates are in it.

WHAT IS IN IT

status.txt         the output of "coordctl status"; status.json has more details
coordctl.json      errors of nodes that did not answer, round-trip times, differences between clocks

For each node that answered, in a folder with its name:

clock.txt          the time on the node's clock
objects.json       the number of objects of each kind, and the calls that have waited longest
version.json       the version of coordd, of Go and of the libraries
settings.json      the settings in force, and variables of the environment for Go and OpenTelemetry
readiness.txt      the checks of /readyz
engine.json        the state of the replicated log
certificates.json  subject, hosts and expiry of each certificate
machine.json       processors, memory, free disk space, kernel and limits
metrics.txt        the metrics, in the format of Prometheus
log.txt            the last lines of the log, at most 1 MiB
goroutines.txt     what each goroutine of the process does
heap.pprof         which functions have allocated how much memory; open it with "go tool pprof"
status.json        the answer of the node to "coordctl status"
`
