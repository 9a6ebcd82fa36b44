package main

import (
	"slices"
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	names := []string{"deploy-a", "depoly", "deploy2", "nightly", "d", "deploy2", "größe"}
	for name, want := range map[string][]string{
		"deploy": {"deploy-a", "depoly", "deploy2"},
		"nighty": {"nightly"},
		"grösse": {"größe"},
		"x":      {"d"},
		"backup": nil,
	} {
		if got := nearest(name, names); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	for pair, want := range map[[2]string]int{{"", "abc"}: 3, {"abc", ""}: 3, {"kitten", "sitting"}: 3, {"ab", "ba"}: 1, {"ß", "ss"}: 2} {
		if got := editDistance([]rune(pair[0]), []rune(pair[1])); got != want {
			t.Errorf("%q: %d, want %d", pair, got, want)
		}
	}
}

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
		"locks,":               `! unknown kind "": use locks, semaphores, elections, channels, waitgroups, onces, conds, maps, limiters, sessions or members`,
		"mutex,elect,election": "lock election",
	} {
		resources, err := parseResources(list)
		var got []string
		for _, o := range resources {
			got = append(got, o.name)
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
		p := parsePattern(c.args)
		if !p.matches(c.yes) || c.no != "\x00" && p.matches(c.no) {
			t.Errorf("%q matches %q: %v, and %q: %v", c.args, c.yes, p.matches(c.yes), c.no, p.matches(c.no))
		}
	}
}
