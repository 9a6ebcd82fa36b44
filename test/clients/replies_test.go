package clients_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A real node gives the replies of the vectors: those that a few calls can provoke.
func TestRepliesOfRealNode(t *testing.T) {
	needFull(t)
	t.Parallel()
	node, ctx := daemons.StartForTest(t, 1).Nodes()[0], testContext(t)
	p, replies := startProxy(t, node.Client), readReplies(t)
	post := func(path string, body object, header http.Header) (answer *http.Response, fields object) {
		answer, text, err := p.deliver(ctx, message{path: path, header: header, body: []byte(encode(body))})
		testenv.Must(t, err)
		testenv.Must(t, json.Unmarshal(text, &fields))
		return answer, fields
	}
	answer, opened := post(openPath, object{"ttl": "600s"}, nil)
	if answer.Header.Get("Coord-Cluster") == "" || answer.Header.Get("Coord-Leader") != node.Client {
		t.Errorf("the headers %v do not name the cluster and its leader", answer.Header)
	}
	for i, tt := range []struct {
		path   string
		body   object
		header http.Header
		want   string // the name of a reply; "" is success
	}{
		{"channels:receive", object{"name": "x", "capacity": 1, "try": true}, nil, "BUSY"},
		{"channels:receive", object{"name": "x", "capacity": 1, "wait_limit": "0.01s"}, nil, "TIMED_OUT"},
		{"channels:receive", object{"name": "y", "capacity": 1, "wait_limit": "600s"}, http.Header{"Prefer": {"wait=0.1"}}, "WAITING"},
		{"channels:close", object{"name": "x", "capacity": 1}, nil, ""},
		{"channels:send", object{"name": "x"}, nil, "CLOSED"},
		{"semaphores:acquire", object{"name": "x", "limit": 3}, nil, ""},
		{"semaphores:acquire", object{"name": "x", "limit": 2}, nil, "MISMATCH"},
		{"channels:acknowledge", object{"delivery": "none"}, nil, "NOT_FOUND"},
		{"locks:lock", object{"names": []string{"x"}}, http.Header{"Coord-Cluster": {"c1"}}, "WRONG_CLUSTER"},
		{"locks:lock", object{"names": []string{"x"}, "lease": lease(1)}, nil, "SESSION_OVER"},
	} {
		answer, body := post(tt.path, merge(object{"lease": opened["lease"], "request_id": encode(i)}, tt.body), tt.header)
		want := merge(map[string]reply{"": {Status: http.StatusOK}}, replies)[tt.want]
		if answer.StatusCode != want.Status || encode(errorShape(body)) != encode(errorShape(want.Body)) {
			t.Errorf("%s: the node answers %d %s, and the vectors %d %s", tt.want, answer.StatusCode, encode(body), want.Status, encode(want.Body))
		}
	}
}

// errorShape returns an error without its texts for people, and with only the keys of its metadata.
func errorShape(body object) object {
	fields, _ := body["error"].(object)
	metadata, _ := fields["metadata"].(object)
	metadata = maps.Clone(metadata)
	for _, text := range []string{"op", "cause", "hint"} {
		delete(metadata, text)
	}
	return merge(fields, object{"message": nil, "details": nil, "metadata": slices.Sorted(maps.Keys(metadata))})
}
