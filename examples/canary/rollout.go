package main

import (
	"fmt"

	"coordd.dev/client"
)

// service is the service that gets a new version. The map can have rollouts of several services.
const service = "web"

// A rollout is the progress of a new version. All decisions about it are made in this file, and
// depend only on the rollout and the counts.
type rollout struct {
	Version string       `json:"version"`
	Stage   int          `json:"stage"` // index of stages
	State   state        `json:"state,omitempty"`
	Why     string       `json:"why,omitempty"` // reason for the state
	Term    client.Token `json:"term"`          // of the operator that decides about it
}

type state string

const (
	rising    state = ""
	complete  state = "complete"
	takenBack state = "taken back"
)

// stages returns the percentages of users for the new version.
func stages() []int { return []int{5, 25, 50, 100} }

const (
	enough  = 100 // requests in a stage before the next one begins
	tooMany = 5   // percent of errors
	few     = 20  // requests before errors are judged
)

func (r rollout) percent() int {
	switch {
	case r.Version == "" || r.State == takenBack:
		return 0
	case r.State == complete:
		return 100
	}
	return stages()[r.Stage]
}

// A count has the requests that a replica has served in one stage of a version.
type count struct {
	Version string `json:"version"`
	Stage   int    `json:"stage"`
	Served  int    `json:"served"`
	Failed  int    `json:"failed"`
}

// of reports whether the statistics in n were collected during the current stage of rollout r.
func (n count) of(r rollout) bool { return n.Version == r.Version && n.Stage == r.Stage }

// judged returns the next state of r, given the counts of all replicas.
func (r rollout) judged(counts []count) rollout {
	served, failed := 0, 0
	for _, n := range counts {
		if n.of(r) {
			served, failed = served+n.Served, failed+n.Failed
		}
	}
	bad := served >= few && failed*100 > served*tooMany
	if r.State != rising || !bad && served < enough {
		return r
	}
	r.Why = fmt.Sprintf("%d of %d failed", failed, served)
	switch {
	case bad:
		r.State = takenBack
	case r.Stage == len(stages())-1:
		r.State = complete
	default:
		r.Stage++
	}
	return r
}

func (r rollout) String() string {
	is := fmt.Sprintf("%s: %d%%", r.Version, r.percent())
	switch {
	case r.State != rising:
		is = fmt.Sprintf("%s: %s", r.Version, r.State)
	case r.Why == "":
		return is
	}
	return is + ", since " + r.Why
}
