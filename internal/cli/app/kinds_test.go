package app

import (
	"strings"
	"testing"
)

func TestParseResources(t *testing.T) {
	for list, want := range map[string]string{
		"locks":                "lock",
		"sem,lock,sem":         "semaphore lock",
		"all":                  "lock semaphore election channel waitgroup once cond map limiter",
		"node":                 "member",
		"sessions,locks":       "! sessions and members cannot be combined with other kinds",
		"members,members":      "! sessions and members cannot be combined with other kinds",
		"barrels":              "! unknown kind barrels: use locks, semaphores, elections, channels, waitgroups, onces, conds, maps, limiters, sessions or members",
		"":                     `! unknown kind "": use locks, semaphores, elections, channels, waitgroups, onces, conds, maps, limiters, sessions or members`,
		"locks, ":              "lock",
		",":                    `! unknown kind ,: use locks, semaphores, elections, channels, waitgroups, onces, conds, maps, limiters, sessions or members`,
		"mutex,elect,election": "lock election",
	} {
		resources, err := ParseResources(list)
		var got []string
		for _, o := range resources {
			got = append(got, o.Name)
		}
		if err != nil {
			got = []string{"!", err.Error()}
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("%q: %s, want %s", list, s, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	for _, c := range []struct {
		args    []string
		yes, no string
	}{
		{nil, "anything", "\x00"},
		{[]string{"*"}, "anything", "\x00"},
		{[]string{"a"}, "a", "ab"},
		{[]string{"a*"}, "ab", "ba"},
		{[]string{"a**"}, "a*b", "ab"},
	} {
		p := ParsePattern(c.args)
		if !p.Matches(c.yes) || c.no != "\x00" && p.Matches(c.no) {
			t.Errorf("%q matches %q: %v, and %q: %v", c.args, c.yes, p.Matches(c.yes), c.no, p.Matches(c.no))
		}
	}
}
