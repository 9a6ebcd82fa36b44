package trial

import (
	"reflect"
	"strings"
	"testing"
)

func TestCaseText(t *testing.T) {
	for text, c := range map[string]Case{
		"seed=7":        New(7, DefaultSteps),
		"seed=7 steps=": {Seed: 7},
		"seed=7 engine=etcd steps=0-3,17 only=map without=mutex,map with=secure schedule=2": {EmbeddedEtcd, 7, []int{0, 1, 2, 3, 17}, "map", []string{"mutex", "map"}, []string{"secure"}, 2},
	} {
		if got, err := Parse(text); err != nil || !reflect.DeepEqual(got, c) || c.String() != text {
			t.Errorf("Parse(%q) = %v, %v, and the text of the wanted case is %q", text, got, err, c)
		}
	}
}

func TestWrongCase(t *testing.T) {
	for text, want := range map[string]string{
		"7":                     "write seed=NUMBER",
		"seed=x":                "invalid syntax",
		"seed=1 step=3":         "are seed, engine, steps",
		"seed=1 steps=3,2":      "rising numbers",
		"seed=1 steps=0-999999": "below 65536",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q): %v, want an error with %q", text, err, want)
		}
	}
}
