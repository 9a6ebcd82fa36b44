package rights

import (
	"maps"
	"strings"
	"testing"

	"coordd.dev/internal/core/quota"
)

func TestQuotas(t *testing.T) {
	p, err := parse([]byte(`{"cluster_quota": {"map_bytes": "1.5 GiB"}, "default_quota": {"maps": 5, "Sessions": "7"}, "principals": [
		{"name": "a", "certificates": ["a"], "quota": {"maps": 9, "channel_bytes": "64MB", "once_bytes": "1Mi"}},
		{"name": "root", "certificates": ["root"], "rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]}]}`), "")

	if err != nil {
		t.Fatal(err)
	}
	want := map[quota.Client]quota.Quota{
		quota.Cluster:           {Limits: quota.Amounts{quota.MapBytes: 3 << 29}},
		quota.Principal("a"):    {Limits: quota.Amounts{quota.Maps: 9, quota.Sessions: 7, quota.ChannelBytes: 64e6, quota.OnceBytes: 1 << 20}},
		quota.Principal("root"): {Limits: quota.Amounts{quota.Maps: 5, quota.Sessions: 7}, Admin: true},
	}
	if !maps.Equal(p.quotas, want) {
		t.Errorf("the quotas are %v, want %v", p.quotas, want)
	}
	for limit, fault := range map[string]string{
		`"map": 1`:               `unknown field "map"; use sessions,`,
		`"maps": 0`:              "default_quota.maps: 0 is not a whole number from 1 to 200000",
		`"maps": 200001`:         "is not a whole number",
		`"maps": "1MiB"`:         "is not a whole number",
		`"maps": null`:           "is not a whole number",
		`"map_bytes": "1,5 MiB"`: "is not a size",
		`"map_bytes": "3GiB"`:    "from 1 byte to 2048 MiB",
	} {
		if _, err := parse([]byte(`{"default_quota": {`+limit+`}}`), ""); err == nil || !strings.Contains(err.Error(), fault) {
			t.Errorf("%s: %v, want %q", limit, err, fault)
		}
	}
}
