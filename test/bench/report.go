package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
	"unicode/utf8"
)

const plotFile = "pairs.svg"

// A report has everything that was measured in one setting. Its fields are missing for parts that were not.
type report struct {
	Machine    string            `json:"machine"`
	Setting    string            `json:"setting"`
	Baseline   *baseline         `json:"baseline,omitempty"`
	Pairs      []result          `json:"pairs,omitempty"`
	Builds     comparison        `json:"builds,omitempty"`
	Clients    comparison        `json:"clients,omitempty"`
	Failover   *failoverReport   `json:"failover,omitempty"`
	EtcdFaults []etcdFaultResult `json:"etcd_faults,omitempty"`
	Speed      []*speedRow       `json:"speed,omitempty"`
	Backup     []backupStep      `json:"backup,omitempty"`
	Scale      *scaleReport      `json:"scale,omitempty"`

	RedisPairs    comparison       `json:"redis_pairs,omitempty"`
	RedisFairness []fairnessResult `json:"redis_fairness,omitempty"`
	RedisPolling  []pollingResult  `json:"redis_polling,omitempty"`
}

// write writes the report into a directory, and plots the pairs if they were measured. Earlier results of other parts
// stay. With "", it does nothing.
func (r *report) write(dir string) error {
	if dir == "" {
		return nil
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	var fields map[string]json.RawMessage
	if err := readResults(dir, r.Setting, &fields); err != nil {
		return err
	}
	b, err := json.Marshal(r)
	if err == nil {
		err = json.Unmarshal(b, &fields)
	}
	if err == nil {
		b, err = json.MarshalIndent(fields, "", "  ")
	}
	if err == nil {
		err = os.WriteFile(resultsFile(dir, r.Setting), append(b, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	if len(r.Pairs) == 0 {
		return nil
	}
	return plotPairs(dir)
}

func resultsFile(dir, setting string) string { return filepath.Join(dir, setting+".json") }

// readResults decodes the results of a setting, if the directory has them.
func readResults(dir, setting string, to any) error {
	b, err := os.ReadFile(resultsFile(dir, setting))
	if err == nil {
		err = json.Unmarshal(b, to)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read results of the %s setting: %w", setting, err)
	}
	return nil
}

// describeMachine returns the number and name of the processors.
func describeMachine() string {
	model := runtime.GOARCH
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		if _, rest, ok := strings.Cut(string(b), "model name\t: "); ok {
			model, _, _ = strings.Cut(rest, "\n")
		}
	}
	return fmt.Sprintf("%d processors, %s, %s, %s", runtime.NumCPU(), model, runtime.GOOS, runtime.Version())
}

// A table is Markdown that is also readable as text. The first row is the header.
type table struct {
	texts int // number of columns, from the left, that are aligned to the left
	rows  [][]string
}

func (t *table) add(cells ...string) { t.rows = append(t.rows, cells) }

func (t *table) print(out io.Writer) {
	widths := make([]int, len(t.rows[0]))
	for _, row := range t.rows {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	for i, row := range t.rows {
		for j, cell := range row {
			format := "| %*s "
			if j < t.texts {
				format = "| %-*s "
			}
			fmt.Fprintf(out, format, widths[j], cell)
		}
		fmt.Fprintln(out, "|")
		if i > 0 {
			continue
		}
		for j, w := range widths {
			rule := strings.Repeat("-", w-1)
			if j < t.texts {
				fmt.Fprintf(out, "| %s- ", rule)
			} else {
				fmt.Fprintf(out, "| %s: ", rule)
			}
		}
		fmt.Fprintln(out, "|")
	}
	fmt.Fprintln(out)
}

// formatCount formats a number with commas between the thousands.
func formatCount(n float64) string {
	s := fmt.Sprintf("%.0f", n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func formatMilliseconds(d time.Duration) string {
	if ms := d.Seconds() * 1000; ms >= 10 {
		return formatCount(ms)
	}
	return fmt.Sprintf("%.1f", d.Seconds()*1000)
}
