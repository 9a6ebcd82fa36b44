package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/backup"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// details holds the stored values that object descriptions omit: each principal's usage, which is derived from
// the owners of the records, the times of elements and dead letters, and the stamps of keys.
type details map[string]string

// observeDetails reads the details. Those that no API reports are taken from a new backup of the node.
func (a *api) observeDetails(coordctl string, n *daemons.Node) details {
	d := details{}
	for _, c := range must(a, a.usage.GetUsage, &coordv1.GetUsageRequest{}).GetClients() {
		if c.GetPrincipal() == "" {
			continue // the node's own sessions expire
		}
		for _, r := range c.GetResources() {
			d["usage of "+c.GetPrincipal()+": "+r.GetResource()] = fmt.Sprint(r.GetUsed())
		}
	}
	file := filepath.Join(a.t.TempDir(), "backup")
	a.snapshot(coordctl, n, "save", file)
	m := loadBackup(a.t, file)
	for q := range m.View(0).Queues() {
		if q.Oldest != 0 {
			d["oldest element of "+q.Name] = time.UnixMilli(q.Oldest).UTC().Format(time.RFC3339Nano)
		}
	}
	for _, team := range teams {
		for _, letter := range must(a, a.usage.ListDeadLetters, &coordv1.ListDeadLettersRequest{Name: team + "/dated"}).GetLetters() {
			d["dead letter of "+team+"/dated"] = letter.GetTime().AsTime().Format(time.RFC3339Nano)
		}
		// The op matches no stamp, so it is refused with the current one: SESSION.COUNT. A restore changes the session.
		op := &keyop.Op{Verb: keyop.Free, Names: []string{team + "/watched"}, Match: keyop.MatchStamp, Owner: team}
		for _, key := range m.CheckKeyOp(op, 0).Result.Keys {
			_, d["stamp of "+team+"/watched"], _ = strings.Cut(key.Value, ".")
		}
	}
	return d
}

// expect compares the details with the recorded ones. It ignores additional details, such as new resources.
func (d details) expect(t *testing.T, file string) {
	t.Helper()
	var recorded details
	testenv.Must(t, json.Unmarshal(readFile(t, file), &recorded))
	for key, want := range recorded {
		if d[key] != want {
			t.Errorf("%s is %q, want %q", key, d[key], want)
		}
	}
}

// loadBackup returns the state in a backup file.
func loadBackup(t *testing.T, file string) machine.Handle {
	t.Helper()
	r, err := backup.NewReader(bytes.NewReader(readFile(t, file)))
	testenv.Must(t, err)
	m, err := machine.RestoreHandle(r)
	testenv.Must(t, err)
	return m
}
