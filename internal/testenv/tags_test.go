package testenv

import "testing"

func TestTagsFlag(t *testing.T) {
	for _, c := range []struct{ goflags, tags, want string }{
		{"", "a", "-tags=a"},
		{"-tags=b,c -trimpath", "a", "-tags=b,c,a"},
		{"-tags=b -tags=c", "", "-tags=c"},
	} {
		t.Setenv("GOFLAGS", c.goflags)
		if got := TagsFlag(c.tags); got != c.want {
			t.Errorf("with GOFLAGS=%q, TagsFlag(%q) = %q, want %q", c.goflags, c.tags, got, c.want)
		}
	}
}
