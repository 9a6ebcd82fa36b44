package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"coordd.dev/test/jepsen-lite/load"
)

const jepsenLite = "test/jepsen-lite"

// A jepsenRunner looks for bugs with real processes under faults.
type jepsenRunner struct {
	*runner
	flags  string // of jepsen-lite
	passes bool   // without a bug
}

// try runs jepsen-lite with a bug, which the checker of a workload must catch. Before the first bug, it checks that
// the same run passes without one.
func (j *jepsenRunner) try(ctx context.Context, number int, b *bug) (result, error) {
	b.catcher = jepsenLite
	program, err := j.build(ctx, jepsenLite)
	if err != nil {
		return result{}, err
	}
	file := filepath.Join(j.dir, "edits.json")
	edits, _ := json.Marshal(j.edits) // strings never fail
	if err := os.WriteFile(file, edits, 0o600); err != nil {
		return result{}, fmt.Errorf("write edits: %w", err)
	}
	report := filepath.Join(j.dir, "report-"+b.name)
	args := append([]string{"-edits", file}, strings.Fields(j.flags)...)
	if !j.passes {
		out, failed, err := j.run(ctx, program, 0, jepsenLite, args...)
		if j.passes = err == nil && !failed; !j.passes {
			return result{message: "NOT CAUGHT: the run fails without the bug", outputWithout: out}, err
		}
	}
	begin := time.Now()
	out, _, err := j.run(ctx, program, number, jepsenLite, append(args, "-out", report)...)
	if err != nil {
		return result{}, err
	}
	res := result{took: time.Since(begin), message: "NOT CAUGHT"}
	var run struct{ Verdicts []load.Verdict }
	data, err := os.ReadFile(filepath.Join(report, "run.json"))
	if err == nil {
		err = json.Unmarshal(data, &run)
	}
	if err != nil {
		return res, fmt.Errorf("read report: %w\n%s", err, out)
	}
	for _, v := range run.Verdicts {
		if len(v.Violations) > 0 && !v.OfEffort() {
			res.caught, res.message = true, v.Checker+": "+v.Violations[0]
			break
		}
	}
	return res, nil
}
