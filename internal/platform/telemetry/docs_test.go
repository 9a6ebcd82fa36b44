package telemetry

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/trace"

	"coordd.dev/internal/core"
)

// documentedRows returns the rows of a table in docs/monitoring.md, without the last column, which
// is a description. head is the name of the first column.
func documentedRows(t *testing.T, head string) []string {
	t.Helper()
	data, err := os.ReadFile("../../../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, ok := strings.Cut(string(data), "\n| "+head+" |")
	if !ok {
		t.Fatalf("docs/monitoring.md has no table with the first column %q", head)
	}
	table, _, _ = strings.Cut(table, "\n\n")
	var all []string
	for _, line := range strings.Split(table, "\n")[2:] {
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		row := strings.Join(cells[:len(cells)-1], " | ")
		all = append(all, strings.Trim(strings.ReplaceAll(row, "`", ""), " |"))
	}
	slices.Sort(all)
	return all
}

// recordAll records a value with each metric and returns all metrics.
func recordAll(t *testing.T) metricdata.ResourceMetrics {
	t.Helper()
	reader := sdkmetric.NewManualReader()
	mp := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
	NewLog(nil, mp).RecordCommit(Entry{})
	s := NewServer(nil, mp, func() Gauges { return Gauges{Quotas: []Quota{{}}, Queues: &Queues{Worst: []Queue{{}}}} })
	s.SetLeading(true)
	s.RecordWait(core.Lock, Exclusive, 0)
	s.RecordHold(core.Lock, Exclusive, Released, 0)
	s.RecordApply(0)
	NewRedis(mp).RecordCommand(RedisCommandNamed("set"), RedisOK, 0)
	NewNode(mp, func() NodeState {
		return NodeState{
			EtcdMember: "e1", Certificates: []Certificate{{Port: ClientPort}}, IssuerKeys: map[string]time.Time{"k8s": {}},
			RejectedFiles: map[string]bool{ConfigFile.String(): true},
		}
	})
	var all metricdata.ResourceMetrics
	if err := reader.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	return all
}

// metricRow returns the row of the documentation for a metric.
func metricRow(m metricdata.Metrics) string {
	kind, set := "", attribute.Set{}
	switch d := m.Data.(type) {
	case metricdata.Histogram[float64]:
		kind, set = "histogram", d.DataPoints[0].Attributes
	case metricdata.Histogram[int64]:
		kind, set = "histogram", d.DataPoints[0].Attributes
	case metricdata.Gauge[int64]:
		kind, set = "gauge", d.DataPoints[0].Attributes
	case metricdata.Gauge[float64]:
		kind, set = "gauge", d.DataPoints[0].Attributes
	case metricdata.Sum[int64]:
		kind, set = "updowncounter", d.DataPoints[0].Attributes
		if d.IsMonotonic {
			kind = "counter"
		}
	}
	var keys []string
	for _, kv := range set.ToSlice() {
		keys = append(keys, string(kv.Key))
	}
	slices.SortFunc(keys, func(a, b string) int { return attributeOrder(a) - attributeOrder(b) })
	return strings.Trim(fmt.Sprintf("%s | %s | %s | %s", m.Name, kind, m.Unit, strings.Join(keys, ", ")), " |")
}

// attributeOrder returns the position of an attribute in a documented row.
func attributeOrder(key string) int {
	return slices.Index([]string{string(keyKind), string(keyMode), string(keyOutcome), string(keyEnd), string(keyLimit), string(keyPort), string(keyCommand), string(keyResult)}, key)
}

func TestDocumentedMetrics(t *testing.T) {
	var got []string
	for _, s := range recordAll(t).ScopeMetrics {
		for _, m := range s.Metrics {
			got = append(got, metricRow(m))
			if m.Description == "" {
				t.Errorf("%s has no description", m.Name)
			}
		}
	}
	slices.Sort(got)
	if diff := cmp.Diff(documentedRows(t, "metric"), got); diff != "" {
		t.Errorf("docs/monitoring.md and the metrics differ (-docs +code):\n%s", diff)
	}
}

func TestDocumentedAttributes(t *testing.T) {
	data, err := os.ReadFile("../../../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[attribute.Key][]string{
		keyKind: names(numKinds), keyMode: names(modes), keyOutcome: {"granted"}, keyEnd: names(ends),
		keyLimit: names(limits), keyPort: names(ports), keyCommand: names(redisCommands), keyResult: names(redisResults),
		keyFile: names(files),
	} {
		_, row, _ := strings.Cut(string(data), "\n| `"+string(key)+"` |")
		row, _, _ = strings.Cut(row, "\n")
		var got []string
		for _, m := range regexp.MustCompile("`([^`]*)`").FindAllStringSubmatch(row, -1) {
			got = append(got, m[1])
		}
		if diff := cmp.Diff(got, want); diff != "" {
			t.Errorf("docs/monitoring.md and the values of %s differ (-docs +code):\n%s", key, diff)
		}
	}
}

// names returns the text of each value below n.
func names[T interface {
	~uint8
	fmt.Stringer
}](n T) (all []string) {
	for v := T(1); v < n; v++ {
		all = append(all, v.String())
	}
	return all
}

func TestDocumentedSpans(t *testing.T) {
	tp, spans := newRecorder()
	parent, now := spanContext(trace.FlagsSampled), time.Now()
	NewLog(tp, nil).StartProposal(parent).End(&Entry{Index: 1, ProposedAt: now, ReturnedAt: now}, nil)
	NewServer(tp, nil, func() Gauges { return Gauges{} }).TraceApply(parent, 1, now, now)
	var got []string
	for _, s := range spans.Ended() {
		var keys []string
		for _, kv := range s.Attributes() {
			keys = append(keys, string(kv.Key))
		}
		slices.Sort(keys)
		slices.Reverse(keys)
		got = append(got, strings.Trim(s.Name()+" | "+strings.Join(keys, ", "), " |"))
	}
	slices.Sort(got)
	if diff := cmp.Diff(documentedRows(t, "span"), got); diff != "" {
		t.Errorf("docs/monitoring.md and the spans differ (-docs +code):\n%s", diff)
	}
}
