package machine_test

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"errors"
	"flag"
	"os"
	"slices"
	"testing"

	"coordd.dev/internal/core/machine"
)

// record.sh adds this file to the tests of a release.

// maxRecordedCommands keeps the replay fast by omitting scenarios with thousands of sessions.
const maxRecordedCommands = 2_000

var (
	recordTo   = flag.String("record-to", "", "the file to write")
	recordFrom = flag.Uint64("record-from", 1, "the lowest version to pin the logs to")

	captured []*recordedLog
)

// capture is called for each entry of a scenario or random history.
func capture(t testing.TB, index uint64, increment int64, commands []machine.Command) {
	if index == 1 {
		captured = append(captured, &recordedLog{Name: t.Name()})
	}
	log, entry := captured[len(captured)-1], recordedEntry{Increment: increment}
	for _, c := range commands {
		entry.Commands = append(entry.Commands, machine.AppendCommand(nil, c))
	}
	if log.Entries = append(log.Entries, entry); uint64(len(log.Entries)) != index {
		t.Fatal("cannot record interleaved logs")
	}
}

// TestWriteRecording must run after the tests that call capture.
func TestWriteRecording(t *testing.T) {
	logs := slices.DeleteFunc(captured, func(log *recordedLog) bool {
		commands := 0
		for _, e := range log.Entries {
			commands += len(e.Commands)
		}
		return len(log.Entries) == 1 || commands > maxRecordedCommands
	})
	hasher, entries := newResultHasher(nil), 0
	for _, log := range logs {
		log.Runs = append(log.Runs, log.run(t, 0, hasher))
		for version := *recordFrom; version <= machine.Version; version++ {
			log.Runs = append(log.Runs, log.run(t, version, hasher))
		}
		entries += len(log.Entries)
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if err := errors.Join(gob.NewEncoder(w).Encode(logs), w.Close(), os.WriteFile(*recordTo, b.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
	t.Logf("recorded %d logs with %d entries", len(logs), entries)
}
