package gateway_test

import (
	"context"
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

// A recorder is a server that keeps the last request and returns a fixed response.
type recorder struct {
	request  proto.Message
	response proto.Message
}

func (r *recorder) handle(_ context.Context, _ string, req proto.Message) (proto.Message, error) {
	r.request = req
	return r.response, nil
}

// The JSON of requests and responses is part of the API, so it must never change.
func TestJSONOfServices(t *testing.T) {
	tests := map[string]struct {
		target, body string
		request      proto.Message
		response     proto.Message
		responseJSON string
	}{
		"send": {
			target: "/v1/channels:send",
			body:   `{"request_id": "1", "name": "jobs", "element": "am9i", "capacity": 10, "codec": "json", "priority": -1}`,
			request: &coordv1.SendRequest{
				RequestId: "1", Name: "jobs", Element: []byte("job"), Capacity: proto.Int64(10), Codec: "json", Priority: -1,
			},
			response: &coordv1.SendResponse{}, responseJSON: `{}`,
		},
		"close with a capacity of 0": {
			target: "/v1/channels:close", body: `{"name": "jobs", "capacity": "0"}`,
			request:  &coordv1.CloseChannelRequest{Name: "jobs", Capacity: proto.Int64(0)},
			response: &coordv1.CloseChannelResponse{}, responseJSON: `{}`,
		},
		"receive": {
			target: "/v1/channels:receive", body: `{"name": "jobs", "acknowledge": true}`,
			request:      &coordv1.ReceiveRequest{Name: "jobs", Acknowledge: true},
			response:     &coordv1.ReceiveResponse{Element: []byte("job"), Token: 1 << 60, Attempt: 2},
			responseJSON: `{"element":"am9i","token":"1152921504606846976","attempt":"2","waited_for":"","backlog":0,"batch":[],"attempts":[]}`,
		},
		"acknowledge": {
			target: "/v1/channels:acknowledge", body: `{"delivery": "1", "request_id": "2"}`,
			request:  &coordv1.AcknowledgeRequest{Delivery: "1", RequestId: "2"},
			response: &coordv1.AcknowledgeResponse{}, responseJSON: `{}`,
		},
		"add": {
			target: "/v1/waitgroups:add", body: `{"name": "round", "delta": -3}`,
			request:  &coordv1.AddRequest{Name: "round", Delta: -3},
			response: &coordv1.AddResponse{Count: 4}, responseJSON: `{"count":"4"}`,
		},
		"begin": {
			target: "/v1/onces:begin", body: `{"name": "init", "result_only": true}`,
			request:      &coordv1.BeginRequest{Name: "init", ResultOnly: true},
			response:     &coordv1.BeginResponse{End: coordv1.OnceEnd_ONCE_END_RETURNED, Result: []byte("x")},
			responseJSON: `{"token":"0","end":"ONCE_END_RETURNED","result":"eA==","seq":"0","waited_for":""}`,
		},
		"await a signal": {
			target: "/v1/conds:await", body: `{"request_id": "2", "name": "full", "hold": "1", "lock": "queue", "wait_limit": "2s"}`,
			request:  &coordv1.AwaitSignalRequest{RequestId: "2", Name: "full", Hold: "1", Lock: "queue", WaitLimit: durationpb.New(2e9)},
			response: &coordv1.AwaitSignalResponse{Token: 7}, responseJSON: `{"token":"7","seq":"0","waited_for":""}`,
		},
		"broadcast": {
			target: "/v1/conds:broadcast", body: `{"name": "full"}`,
			request:  &coordv1.BroadcastRequest{Name: "full"},
			response: &coordv1.BroadcastResponse{Woken: 2}, responseJSON: `{"woken":"2"}`,
		},
		"load": {
			target:       "/v1/maps:load?name=config&key=Y29sb3I%3D&stale=true",
			request:      &coordv1.LoadRequest{Name: "config", Key: []byte("color"), Stale: true},
			response:     &coordv1.LoadResponse{Found: true, Value: []byte("red"), Revision: 3, Index: 9},
			responseJSON: `{"found":true,"value":"cmVk","revision":"3","index":"9"}`,
		},
		"range": {
			target:       "/v1/maps:range?name=config",
			request:      &coordv1.RangeRequest{Name: "config"},
			response:     &coordv1.RangeResponse{Entries: []*coordv1.MapEntry{{Key: []byte("color"), Value: []byte("red"), Revision: 3}}, Revision: 3, Index: 9},
			responseJSON: `{"entries":[{"key":"Y29sb3I=","value":"cmVk","revision":"3"}],"revision":"3","index":"9"}`,
		},
		"update": {
			target: "/v1/maps:update", body: `{"request_id": "1", "op": {"name": "config", "verb": "MAP_VERB_SWAP", "key": "Y29sb3I=", "value": "cmVk"}}`,
			request: &coordv1.UpdateRequest{RequestId: "1", Op: &coordv1.MapOp{
				Name: "config", Verb: coordv1.MapVerb_MAP_VERB_SWAP, Key: []byte("color"), Value: []byte("red"),
			}},
			response: &coordv1.UpdateResponse{Found: true, Previous: []byte("blue")}, responseJSON: `{"found":true,"previous":"Ymx1ZQ==","cleared":"0"}`,
		},
		"select": {
			target: "/v1/objects:select",
			body:   `{"arms": [{"kind": "KIND_CHAN", "name": "jobs", "side": "SIDE_RECEIVE", "limit": -1}, {"kind": "KIND_LOCK", "name": "x"}], "in_order": true}`,
			request: &coordv1.SelectRequest{InOrder: true, Arms: []*coordv1.Arm{
				{Kind: coordv1.Kind_KIND_CHAN, Name: "jobs", Side: coordv1.Side_SIDE_RECEIVE, Limit: -1}, {Kind: coordv1.Kind_KIND_LOCK, Name: "x"},
			}},
			response: &coordv1.SelectResponse{Arm: 1, Token: 5}, responseJSON: `{"arm":1,"token":"5","data":"","attempt":"0","end":"ONCE_END_UNSPECIFIED","slots":[],"seq":"0","waited_for":""}`,
		},
		"list jobs": {
			target:   "/v1/jobs?name=jobs&state=JOB_STATE_READY&page_size=1&page_token=2.0.7",
			request:  &coordv1.ListJobsRequest{Name: "jobs", State: coordv1.JobState_JOB_STATE_READY, PageSize: 1, PageToken: "2.0.7"},
			response: &coordv1.ListJobsResponse{Jobs: []*coordv1.Job{{Id: "1-7", State: coordv1.JobState_JOB_STATE_READY, Size: 3}}},
			responseJSON: `{"jobs":[{"id":"1-7","state":"JOB_STATE_READY","size":3,"priority":0,"attempts":"0","removed":false}],` +
				`"next_page_token":"","codec":""}`,
		},
		"remove a job": {
			target: "/v1/jobs:remove", body: `{"name": "jobs", "id": "1-7"}`,
			request:  &coordv1.RemoveJobRequest{Name: "jobs", Id: "1-7"},
			response: &coordv1.RemoveJobResponse{State: coordv1.JobState_JOB_STATE_READY}, responseJSON: `{"state":"JOB_STATE_READY"}`,
		},
		"delete": {
			target: "/v1/objects:delete", body: `{"request_id": "1", "kind": "KIND_MAP", "name": "config"}`,
			request:  &coordv1.DeleteObjectRequest{RequestId: "1", Kind: coordv1.Kind_KIND_MAP, Name: "config"},
			response: &coordv1.DeleteObjectResponse{}, responseJSON: `{}`,
		},
	}
	r := &recorder{}
	g := serve(t, r.handle)
	for name, test := range tests {
		method := http.MethodPost
		if test.body == "" {
			method = http.MethodGet
		}
		r.request, r.response = nil, test.response
		wantBody(t, request(t, g, method, test.target, test.body), test.responseJSON)
		if !proto.Equal(r.request, test.request) {
			t.Errorf("%s: the server received %v, want %v", name, r.request, test.request)
		}
	}
}
