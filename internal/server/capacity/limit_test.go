package capacity

import (
	"fmt"
	"strings"
	"testing"
)

func TestEnforced(t *testing.T) {
	// Each voter is its limit, or ? if that is unknown. A minus sign marks it as unreachable.
	for _, c := range []struct {
		resource     Resource
		voters, want string
	}{
		{Disk, "10", "disk=10"},
		{Disk, "10 100", "disk=10"},
		{Disk, "90 95 100", "disk=95"},
		{Disk, "10 90 100", "disk=90 smallest_disk=10"},
		{Disk, "10 10 100", "disk=10"},
		{Disk, "100 -10 90", "disk=90"},
		{Disk, "100 10 -90", "disk=10"},
		{Disk, "10 ? ?", "smallest_disk=10"},
		{Disk, "100 -10 -10", "disk=100"},
		{Disk, "0 10 80 90 100", "disk=80 smallest_disk=0"},
		{Disk, "-0 10 80 90 100", "disk=80 smallest_disk=10"},
		{Memory, "100 90 -10", "memory=10"},
		{Etcd, "100 ? 10", "etcd=10"},
	} {
		var voters []Voter
		for text := range strings.FieldsSeq(c.voters) {
			v, l := Voter{Reachable: text[0] != '-'}, Limit{Resource: c.resource}
			if _, err := fmt.Sscan(strings.TrimPrefix(text, "-"), &l.Bytes); err == nil {
				v.Limits = []Limit{l}
			}
			voters = append(voters, v)
		}
		var got []string
		for _, l := range Enforced(voters) {
			got = append(got, fmt.Sprint(l.Resource, "=", l.Bytes))
			if l.Assumed != (l.Resource == SmallestDisk) {
				t.Errorf("%s %s: %+v", c.resource, c.voters, l)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s %s: got %v, want %s", c.resource, c.voters, got, c.want)
		}
	}
}
