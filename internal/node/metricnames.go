package node

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// This file hides the names that a scraper may not see. Of the series that then have the same labels, it keeps the one
// that is closest to triggering an alert. A sum would break the alerts: five channels at 20% would look full, and
// clients with low usage would mask one that has reached its quota.

// The labels whose values are names that access control protects.
const (
	labelChannel = "channel"
	labelClient  = "client"
	labelIssuer  = "issuer"
)

// hiddenName replaces a name that the scraper may not see.
const hiddenName = "(hidden)"

// A nameFilter reports whether a scraper may see a value of labelChannel, labelClient or labelIssuer.
type nameFilter func(label, name string) bool

// A metricsHandler serves a node's metrics to Prometheus.
type metricsHandler struct {
	http.Handler // shows all names
	registry     *prometheus.Registry
}

func newMetricsHandler(registry *prometheus.Registry) *metricsHandler {
	return &metricsHandler{promhttp.HandlerFor(registry, promhttp.HandlerOpts{Registry: registry}), registry}
}

// showing returns a handler that shows only the names that visible accepts.
func (h *metricsHandler) showing(visible nameFilter) http.Handler {
	return promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := h.registry.Gather()
		if err != nil { // it may quote labels
			return nil, errors.New("cannot collect the metrics; metrics.txt in the archive of coordctl debug gives the reason")
		}
		hideNames(families, visible)
		return families, nil
	}), promhttp.HandlerOpts{Registry: h.registry})
}

// hideNames replaces the names that are not visible, and removes the duplicate series that result.
func hideNames(families []*dto.MetricFamily, visible nameFilter) {
	severity := severityIn(families)
	for _, family := range families {
		var kept []*dto.Metric
		var severities []float64
		positions := make(map[string]int)
		for _, m := range family.GetMetric() {
			s := severity(family.GetName(), m)
			m.Label = hideLabels(m.GetLabel(), visible)
			key := seriesKey(m)
			if i, ok := positions[key]; !ok {
				positions[key] = len(kept)
				kept, severities = append(kept, m), append(severities, s)
			} else if s > severities[i] {
				kept[i], severities[i] = m, s
			}
		}
		family.Metric = kept
	}
}

// hideLabels returns a copy of labels, because collectors may share theirs between scrapes.
func hideLabels(labels []*dto.LabelPair, visible nameFilter) []*dto.LabelPair {
	labels = slices.Clone(labels)
	for i, l := range labels {
		switch l.GetName() {
		case labelChannel, labelClient, labelIssuer:
			if !visible(l.GetName(), l.GetValue()) {
				labels[i] = &dto.LabelPair{Name: l.Name, Value: new(hiddenName)}
			}
		}
	}
	return labels
}

// severityIn returns a function that ranks the series of a family. The highest is the closest to triggering an alert.
// A client's usage and limit rank equally, so that the two series that remain belong to the same client. So do a
// queue's stalled time and its running jobs.
func severityIn(families []*dto.MetricFamily) func(family string, m *dto.Metric) float64 {
	const usedFamily, limitFamily = "coord_quota_used", "coord_quota_limit"
	used, limit := gaugeValues(families, usedFamily), gaugeValues(families, limitFamily)
	stalled := gaugeValues(families, "coord_queue_stalled_seconds")
	return func(family string, m *dto.Metric) float64 {
		switch family {
		case usedFamily, limitFamily:
			return used[seriesKey(m)] / max(limit[seriesKey(m)], 1)
		case "coord_queue_running":
			return stalled[seriesKey(m)]
		case "coord_issuer_keys_timestamp_seconds":
			return -m.GetGauge().GetValue()
		}
		return m.GetGauge().GetValue()
	}
}

// gaugeValues returns the values of a gauge, by seriesKey.
func gaugeValues(families []*dto.MetricFamily, name string) map[string]float64 {
	values := make(map[string]float64)
	if i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == name }); i >= 0 {
		for _, m := range families[i].GetMetric() {
			values[seriesKey(m)] = m.GetGauge().GetValue()
		}
	}
	return values
}

// seriesKey identifies a series within its family.
func seriesKey(m *dto.Metric) string {
	var key []byte
	for _, l := range m.GetLabel() {
		key = fmt.Appendf(key, "%s=%q,", l.GetName(), l.GetValue())
	}
	return string(key)
}
