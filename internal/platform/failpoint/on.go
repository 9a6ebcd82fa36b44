//go:build failpoints

package failpoint

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const variable = "COORDD_FAILPOINTS="

// configured holds the actions for each failpoint. It is global, so that call sites need no access to any
// configuration. Configure sets it once.
var configured atomic.Pointer[map[Name][]*action] //nolint:gochecknoglobals // not compiled into release builds

type action struct {
	text   string
	kill   bool
	sleep  time.Duration
	nth    int64 // the hit that triggers the action, counting from 1; 0 for every hit
	visits atomic.Int64
}

// Here marks a failpoint and runs the actions that are configured for it.
func Here(point Name) {
	actions := configured.Load()
	if actions == nil {
		return
	}
	for _, a := range (*actions)[point] {
		if n := a.visits.Add(1); a.nth != 0 && a.nth != n {
			continue
		}
		fmt.Fprintf(os.Stderr, "failpoint: %s\n", a.text)
		if !a.kill {
			time.Sleep(a.sleep)
			continue
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // a process may always signal itself
		select {}                                      // block until the signal arrives
	}
}

// Configure reads the actions from COORDD_FAILPOINTS, and returns environ without that variable.
func Configure(environ []string) ([]string, error) {
	actions := make(map[Name][]*action)
	var rest []string
	for _, kv := range environ {
		list, found := strings.CutPrefix(kv, variable)
		if !found {
			rest = append(rest, kv)
			continue
		}
		for text := range strings.SplitSeq(list, ";") {
			if text == "" {
				continue
			}
			point, a, err := parse(text)
			if err != nil {
				return nil, fmt.Errorf("%s%q: %w", variable, text, err)
			}
			actions[point] = append(actions[point], a)
		}
	}
	configured.Store(&actions)
	return rest, nil
}

// parse parses POINT=ACTION or POINT=ACTION@N.
func parse(text string) (Name, *action, error) {
	name, what, _ := strings.Cut(text, "=")
	if !slices.Contains(Names(), Name(name)) {
		var names []string
		for _, n := range Names() {
			names = append(names, string(n))
		}
		return "", nil, fmt.Errorf("there is no point %q; there are %s", name, strings.Join(names, ", "))
	}
	a := &action{text: text}
	what, nth, numbered := strings.Cut(what, "@")
	if numbered {
		n, err := strconv.ParseInt(nth, 10, 64)
		if err != nil || n < 1 {
			return "", nil, fmt.Errorf("%q is not a number from 1 on", nth)
		}
		a.nth = n
	}
	duration, sleeps := strings.CutPrefix(what, "sleep:")
	switch {
	case sleeps:
		var err error
		if a.sleep, err = time.ParseDuration(duration); err != nil || a.sleep <= 0 {
			return "", nil, fmt.Errorf("%q is not a duration, such as 200ms", duration)
		}
	case what == "kill":
		a.kill, a.nth = true, max(a.nth, 1)
	default:
		return "", nil, fmt.Errorf("there is no action %q; there are kill and sleep:200ms, each also with @3 for the third time", what)
	}
	return Name(name), a, nil
}
