package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Secrets and names of users, none of which may be in the archive of coordctl debug.
const (
	etcdPassword   = "etcd-password-7f3a"
	headerSecret   = "header-secret-91bc"
	mapValue       = "map-value-55d0"
	channelElement = "channel-element-c8e2"
	lockName       = "customers/miller-3b6f"
	candidateValue = "candidate-value-a41d"
)

// The archive of coordctl debug has files of each node that runs, and no secret. The cluster has one of each
// kind: tokens, passwords, private keys, headers for OpenTelemetry, and stored values.
func TestDebugArchiveHasNoSecrets(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	certs, tokenFile := newCerts(ctx, t), filepath.Join(dir, "token")
	hash, err := run(ctx, t, "token", "new", tokenFile)
	testenv.Must(t, err)
	credentials := write("credentials.json", `{"principals":[{"name":"root","tokens":[`+hash+`],"rules":[{"kind":"*","name":"*","verbs":["read","acquire","admin"]}]}]}`)
	e := startEtcd(ctx, t, 1, nil)
	c := daemons.NewForTest(t, coorddBinary(t), 3, slices.Concat(certs.nodeFlags()[:4], onEtcd(e, "--credentials-file", credentials,
		"--etcd-username", "coordd", "--etcd-password-file", write("password", etcdPassword+"\n")))...)
	c.Setenv("OTEL_EXPORTER_OTLP_HEADERS=authorization=Basic%20"+headerSecret, "OTEL_TRACES_EXPORTER=none")
	c.UseTLS(certs.open(t, "client-admin").ClientConfig("localhost"))
	testenv.Must(t, c.Start(ctx))

	options := []client.Option{client.WithCredentialsFile(tokenFile), client.WithTLSFiles(client.TLSFiles{CA: certs.file("ca")})}
	cl := dial(ctx, t, c, options...)
	lock(ctx, t, cl, lockName)
	testenv.Must(t, client.NewMap[string, string](cl, "settings").StoreContext(ctx, "key", mapValue))
	testenv.Must(t, client.NewChan[string](cl, "jobs", 1).SendContext(ctx, channelElement))
	_, err = cl.Election("primary").Campaign(ctx, candidateValue)
	testenv.Must(t, err)
	waiting, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	defer func() { stop(); <-ended }()
	other := dial(ctx, t, c, options...)
	go func() {
		defer close(ended)
		_, _ = other.Mutex(lockName).LockContext(waiting) // the archive has the longest waits
	}()
	testenv.Eventually(t, func() error {
		out, err := coordctl(ctx, t, c, "--cacert", certs.file("ca"), "--token-file", tokenFile, "describe", "lock", lockName)
		if !strings.Contains(out, "WAITER") {
			return fmt.Errorf("nobody waits yet: %s", out)
		}
		return err
	})
	testenv.Must(t, c.Nodes()[2].Kill())

	secrets := map[string]string{
		"password of etcd": etcdPassword, "header for OpenTelemetry": headerSecret, "value in a map": mapValue, "element of a channel": channelElement,
		"name of a lock": lockName, "value of a candidate": candidateValue, "hash of a token": strings.Trim(strings.TrimSpace(hash), `"`),
	}
	for what, file := range map[string]string{"token": tokenFile, "key of a node": certs.file("node-key")} {
		text, err := os.ReadFile(file)
		testenv.Must(t, err)
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		secrets[what] = lines[len(lines)/2] // a key has a line before and one behind it
	}
	archive := filepath.Join(dir, "debug.tar.gz")
	flags := []string{"--cacert", certs.file("ca"), "--token-file", tokenFile}
	out, err := coordctl(ctx, t, c, append(flags, "debug", archive)...)
	// If the third node was killed before the others learned its address, they count it besides its endpoint.
	if err != nil || !strings.Contains(out, "complete data from 2 of ") {
		t.Fatalf("coordctl debug: %v\n%s", err, out)
	}
	files := unpack(t, archive)
	if len(files) < 25 {
		t.Errorf("the archive has only %d files", len(files))
	}
	for what, secret := range secrets {
		if found := filesWith(files, secret); len(found) > 0 {
			t.Errorf("the %s, %s, is in %v", what, secret, found)
		}
		// The search finds a secret, also in a compressed file.
		planted := map[string][]byte{"plain": []byte("x" + secret + "x"), "compressed": compress(t, secret)}
		if found := filesWith(planted, secret); len(found) != 2 {
			t.Errorf("the search for the %s finds only %v", what, found)
		}
	}

	// With --names, the names are there, and still no secret.
	withNames := filepath.Join(dir, "names.tar.gz")
	out, err = coordctl(ctx, t, c, append(flags, "debug", "--names", withNames)...)
	testenv.Must(t, err)
	files = unpack(t, withNames)
	if found := filesWith(files, lockName); len(found) == 0 {
		t.Errorf("--names: the name of the lock is missing\n%s", out)
	}
	for _, secret := range []string{etcdPassword, headerSecret, mapValue, channelElement, secrets["token"]} {
		if found := filesWith(files, secret); len(found) > 0 {
			t.Errorf("--names: %s is in %v", secret, found)
		}
	}
}

func unpack(t *testing.T, archive string) map[string][]byte {
	t.Helper()
	f, err := os.Open(archive)
	testenv.Must(t, err)
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the archive has the mode %v, %v", info.Mode(), err)
	}
	unzipped, err := gzip.NewReader(f)
	testenv.Must(t, err)
	files := make(map[string][]byte)
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		testenv.Must(t, err)
		files[h.Name], err = io.ReadAll(r)
		testenv.Must(t, err)
	}
}

// filesWith returns the names of the files with a text. It also looks into compressed files, such as
// profiles.
func filesWith(files map[string][]byte, text string) (names []string) {
	for name, data := range files {
		if r, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
			data, _ = io.ReadAll(r)
		}
		if bytes.Contains(data, []byte(text)) || strings.Contains(name, text) {
			names = append(names, name)
		}
	}
	return names
}

func compress(t *testing.T, text string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	testenv.Must(t, err, w.Close())
	return b.Bytes()
}
