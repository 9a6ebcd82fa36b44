package gateway_test

import (
	"net/http"
	"strings"
	"testing"
)

func TestInvalidValueGetsValidForm(t *testing.T) {
	const seconds, kinds = `use a string of seconds that ends in "s", such as "300s" or "0.5s"`, "use one of KIND_LOCK, KIND_SEMAPHORE, "
	g := serve(t, unimplemented)
	for _, tt := range []struct{ target, body, want string }{
		{"/v1/objects:describe?kind=channel", "", `invalid value "channel" for kind; use one of lock, semaphore, election, wait_group, once, cond, map, chan, limiter`},
		{"/v1/objects:describe?kind=lock&name=a&kind=", "", `invalid value "" for kind; use one of lock, `},
		{"/v1/maps:load?name=config&key=a.b", "", `invalid value "a.b" for key; use base64`},
		{"/v1/sessions:open", `{"ttl": "5m"}`, `invalid value "5m" for ttl; ` + seconds},
		{"/v1/locks:lock", `{"names": ["x"], "waitLimit": 5}`, "invalid value 5 for waitLimit; " + seconds},
		{"/v1/objects:delete", `{"kind": "map"}`, `invalid value "map" for kind; ` + kinds},
		{"/v1/objects:delete", `{"kind": "` + strings.Repeat("x", 1000) + `"}`, `xxx... for kind; ` + kinds},
		{"/v1/objects:select", `{"arms": [{"kind": "KIND_LOCK"}, {"kind": 8, "side": "in"}]}`, `invalid value "in" for arms.side; use one of SIDE_`},
		{"/v1/maps:update", `{"op": {"verb": "put"}}`, `invalid value "put" for op.verb; use one of MAP_VERB_`},
		{"/v1/channels:send", `{"element": "a job!"}`, `invalid value "a job!" for element; use base64`},
		{"/v1/objects:delete", `{"kind": "KIND_MAP", "nme": "x"}`, `unknown field "nme"; correct the request`},
	} {
		method := http.MethodPost
		if tt.body == "" {
			method = http.MethodGet
		}
		e := wantError(t, request(t, g, method, tt.target, tt.body), http.StatusBadRequest).Error
		if e.Reason != "INVALID" || !strings.Contains(e.Message, tt.want) {
			t.Errorf("%s %s: error is %+v, want %s", tt.target, tt.body, e, tt.want)
		}
	}
}
