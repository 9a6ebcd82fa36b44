package search

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// exemptions returns the features that the simulation does not exercise, each with the reason.
func exemptions() map[string]string {
	return map[string]string{
		"command: Sessions":      "only releases up to 0.2.0 propose it",
		"command: DeleteObjects": "only releases up to 0.3.0 propose it",
		"code: Ended":            "the state machine never returns it",
	}
}

// A Census counts how often a search has reached each situation, fault, scenario and feature, by name.
type Census map[string]int

// Census returns the counts of the search. They include the features that no run has exercised.
func (t *Totals) Census(features Features) Census {
	c := Census{}
	for _, name := range features {
		c[name] = 0
	}
	for key, n := range t.Reached {
		c[cmp.Or(features[key], key)] += n
	}
	return c
}

// Check returns an error if the search has missed something that is not exempt, or if an exemption is stale.
func (c Census) Check() error {
	var errs []error
	exempt := exemptions()
	for _, name := range slices.Sorted(maps.Keys(exempt)) {
		if n, exists := c[name]; n > 0 || !exists {
			errs = append(errs, fmt.Errorf("%q was reached or no longer exists; remove its exemption from test/cluster-sim/search", name))
		}
	}
	missed := slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(name string) bool { return c[name] > 0 || exempt[name] != "" })
	if len(missed) > 0 {
		errs = append(errs, fmt.Errorf("the search never reached %q; extend the workloads or faults in test/cluster-sim", missed))
	}
	return errors.Join(errs...)
}

// String returns one line for each count.
func (c Census) String() string {
	var text []byte
	exempt := exemptions()
	for _, name := range slices.Sorted(maps.Keys(c)) {
		text = fmt.Appendf(text, "%9d  %s", c[name], name)
		if reason := exempt[name]; reason != "" {
			text = fmt.Appendf(text, " (exempt: %s)", reason)
		}
		text = append(text, '\n')
	}
	return string(text)
}
