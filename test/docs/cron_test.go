package docs

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// testCron runs the commands and crontab lines in docs/cron.md and checks their output. dir must contain coordctl.
func testCron(ctx context.Context, t *testing.T, dir, endpoint string) {
	t.Helper()
	page := read(t, "docs/cron.md")
	examples, err := parseExamples(page)
	crontab := regexp.MustCompile(`(?m)^(?:[\d*]+ +){5}(coordctl .*)$`).FindAllStringSubmatch(page, -1)
	if err != nil || len(examples) < 6 || crontab == nil {
		t.Fatalf("docs/cron.md has %d examples and the crontab %q, error %v", len(examples), crontab, err)
	}
	for _, line := range crontab {
		examples = append(examples, example{script: line[1]})
	}
	for i := range examples {
		e := &examples[i]
		for _, program := range regexp.MustCompile(`\./\w+\.sh`).FindAllString(e.script, -1) {
			if err := os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\necho $0\n"), 0o700); err != nil {
				t.Fatal(err)
			}
			e.output += program
		}
		if strings.HasPrefix(e.script, "coordctl cron") && !strings.Contains(e.script, "--next") { // stop it after its first tick
			e.script = strings.Replace(e.script, "cron", "cron --grace 1m", 1) // the signal can arrive before the command has exited
			e.script += " > ticks &\nuntil [ -s ticks ]; do kill -0 $!; sleep 0.1; done; kill $!; wait $!; cat ticks; rm ticks"
		}
	}
	t.Chdir(dir)
	began := time.Now().UTC()
	outputs, err := runExamples(ctx, examples, "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "TZ=UTC", "COORD_ENDPOINTS="+endpoint)
	if err != nil {
		t.Fatal(err)
	}
	newDay := time.Now().UTC().Add(5*time.Second).Day() != began.Day()
	for i, e := range examples {
		if newDay && strings.Contains(e.script, "backup/{tick}") {
			continue // the two commands may have had different ticks
		}
		if !e.matches(outputs[i]) {
			t.Errorf("docs/cron.md:%d:\n%s\nprints\n%s\nbut the page shows\n%s", e.line, e.script, outputs[i], e.output)
		}
	}
}
