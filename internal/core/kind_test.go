package core

import (
	"slices"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
)

// The protocol has the same kinds under the same values, so that both can be converted.
func TestKindsAreThoseOfTheProtocol(t *testing.T) {
	if got, want := NumKinds, len(coordv1.Kind_name)-1; got != want { // without KIND_UNSPECIFIED
		t.Errorf("there are %d kinds, but the protocol has %d", got, want)
	}
	names := map[string]bool{}
	for k := range Kinds() {
		wire := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(coordv1.Kind(k).String(), "KIND_"), "_", ""))
		if !strings.HasPrefix(k.String(), wire) { // "channel" is KIND_CHAN
			t.Errorf("kind %d is %v here and %v in the protocol", k, k, coordv1.Kind(k))
		}
		if !k.Valid() || names[k.String()] {
			t.Errorf("%v is not valid, or a second kind of that name", k)
		}
		names[k.String()] = true
	}
	if Kind(0).Valid() || Kind(NumKinds+1).Valid() {
		t.Error("kinds outside of the list are valid")
	}
	if got := Kind(NumKinds + 1).String(); got != "kind 10" {
		t.Errorf("a kind of a later version is %q", got)
	}
	if first := slices.Collect(Kinds())[0]; first != Lock {
		t.Errorf("the first kind is %v", first)
	}
}

func TestValidName(t *testing.T) {
	for name, want := range map[string]bool{
		"x":                            true,
		"tenant/ä job 7":               true,
		strings.Repeat("x", MaxName):   true,
		"\u202e":                       true, // turns the direction of text, but is no control character
		"":                             false,
		strings.Repeat("x", MaxName+1): false,
		strings.Repeat("ä", MaxName):   false, // MaxName letters, but twice as many bytes
		"a\x00b":                       false,
		"a\nb":                         false,
		"a\x7fb":                       false,
		"a\u0085b":                     false,
		"a\xffb":                       false,
	} {
		if got := ValidName(name); got != want {
			t.Errorf("ValidName(%q) is %v", name, got)
		}
	}
}
