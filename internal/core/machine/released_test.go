package machine_test

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// addedFields lists, for each release, the result fields that were added later and are set even at
// that release's versions. The comparison ignores them, so they must be purely informational.
var addedFields = map[string][]string{
	"0.1.0": {"Description.MoreHolders", "Party.Seq"},
	"0.2.0": {"Description.MoreHolders"},
}

// TestReleasedBehavior replays the command logs in testdata/releases, and expects the results, state
// hashes and snapshots that each release computed. Otherwise, nodes would diverge during an upgrade.
//
// If this test fails, put your change behind a new state machine version; never rewrite a recording.
// To record a new release, run testdata/releases/record.sh.
func TestReleasedBehavior(t *testing.T) {
	paths, err := filepath.Glob("testdata/releases/*.gob.gz")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no recordings: %v", err)
	}
	for n, path := range paths {
		release := strings.TrimSuffix(filepath.Base(path), ".gob.gz")
		t.Run(release, func(t *testing.T) {
			hasher := newResultHasher(addedFields[release])
			for i, log := range readRecording(t, path) {
				if release == "0.2.0" {
					keepMatchesInvalid(t, log)
				}
				runs := log.Runs
				if testing.Short() && n < len(paths)-1 { // for older releases, the logs take turns at the versions
					runs = runs[i%len(runs):][:1]
				}
				for _, want := range runs {
					compareRuns(t, log, log.run(t, want.Version, hasher), want)
				}
			}
		})
	}
}

func readRecording(t *testing.T, path string) (logs []*recordedLog) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if err := gob.NewDecoder(r).Decode(&logs); err != nil || len(logs) == 0 {
		t.Fatalf("decoded %d logs: %v", len(logs), err)
	}
	return logs
}

// keepMatchesInvalid adapts a log of 0.2.0, whose tests use the first unassigned keyop.Match as invalid
// input. That value is now MatchStamp, which nodes never propose at the versions of 0.2.0.
func keepMatchesInvalid(t *testing.T, log *recordedLog) {
	for _, e := range log.Entries {
		for i, command := range e.decode(t, 0) {
			var ops []machine.Op
			switch c := command.(type) {
			case *machine.Frame:
				ops = c.Ops
			case *machine.Call:
				ops = append(ops, c.Op)
			}
			for _, op := range ops {
				if op.KeyOp != nil && op.KeyOp.Match == keyop.MatchStamp {
					op.KeyOp.Match = 0
					e.Commands[i] = machine.AppendCommand(nil, command)
				}
			}
		}
	}
}

func compareRuns(t *testing.T, log *recordedLog, got, want recordedRun) {
	t.Helper()
	if got.Hashes == want.Hashes {
		return
	}
	t.Errorf("%s, pinned to version %d: got %+v, want %+v", log.Name, want.Version, got.Hashes, want.Hashes)
	for i, e := range log.Entries {
		if got.Checksums[i] != want.Checksums[i] {
			t.Logf("the first difference was detected at entry %d:\n%s", i+1, model.FormatCommands(e.decode(t, want.Version)))
			return
		}
	}
}
