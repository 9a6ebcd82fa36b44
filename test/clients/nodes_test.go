package clients_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

// This file has the nodes that a vector plays.

const (
	openPath  = "sessions:open"
	renewPath = "sessions:renew"
	closePath = "sessions:close"

	// sessionBase plus its number is the id of a session. A float cannot hold such an id.
	sessionBase = 1 << 63
)

// messages has the types of the request and the response of each path that a driver can reach.
var messages = map[string]struct{ request, response proto.Message }{
	openPath:               {&coordv1.OpenSessionRequest{}, &coordv1.OpenSessionResponse{}},
	renewPath:              {&coordv1.RenewRequest{}, &coordv1.RenewResponse{}},
	closePath:              {&coordv1.CloseSessionRequest{}, &coordv1.CloseSessionResponse{}},
	"locks:lock":           {&coordv1.LockRequest{}, &coordv1.LockResponse{}},
	"calls:cancel":         {&coordv1.CancelCallRequest{}, &coordv1.CancelCallResponse{}},
	"semaphores:acquire":   {&coordv1.AcquireRequest{}, &coordv1.AcquireResponse{}},
	"semaphores:release":   {&coordv1.ReleaseRequest{}, &coordv1.ReleaseResponse{}},
	"elections:campaign":   {&coordv1.CampaignRequest{}, &coordv1.CampaignResponse{}},
	"elections:proclaim":   {&coordv1.ProclaimRequest{}, &coordv1.ProclaimResponse{}},
	"elections:resign":     {&coordv1.ResignRequest{}, &coordv1.ResignResponse{}},
	"channels:send":        {&coordv1.SendRequest{}, &coordv1.SendResponse{}},
	"channels:sendall":     {&coordv1.SendAllRequest{}, &coordv1.SendAllResponse{}},
	"channels:receive":     {&coordv1.ReceiveRequest{}, &coordv1.ReceiveResponse{}},
	"channels:acknowledge": {&coordv1.AcknowledgeRequest{}, &coordv1.AcknowledgeResponse{}},
	"channels:nack":        {&coordv1.NackRequest{}, &coordv1.NackResponse{}},
	"channels:giveback":    {&coordv1.GiveBackRequest{}, &coordv1.GiveBackResponse{}},
}

// normalize decodes a body as the server does, and returns all its fields in the server's spelling.
func normalize(body []byte, like proto.Message) (fields object, err error) {
	m := like.ProtoReflect().New().Interface()
	if err := protojson.Unmarshal(body, m); err != nil {
		return nil, err
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return nil, err
	}
	return fields, json.Unmarshal(text, &fields)
}

// A request is what a node has got.
type request struct {
	node, path string
	header     http.Header
	body       object
	fault      error // why a real node would refuse it
	at         time.Time
	reply      chan reply // has room for the one reply
}

func (r *request) String() string {
	if r.fault != nil {
		return fmt.Sprintf("%s at %s: %v", r.path, r.node, r.fault)
	}
	return fmt.Sprintf("%s at %s: %s", r.path, r.node, encode(r.body))
}

// renewedSessions returns the number of each session in a renewal, or 0 for a lease that no node has given out.
func (r *request) renewedSessions() (sessions []int) {
	leases, _ := r.body["leases"].([]any)
	for _, l := range leases {
		id, _ := strconv.ParseUint(l.(object)["session_id"].(string), 10, 64)
		session := int(id - sessionBase)
		if !reflect.DeepEqual(l, lease(session)) {
			session = 0
		}
		sessions = append(sessions, session)
	}
	return sessions
}

func lease(session int) object {
	return object{
		"session_id": strconv.FormatUint(sessionBase+uint64(session), 10),
		"secret":     base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "secret %9d", session)),
	}
}

// A reply is what a node does with a request.
type reply struct {
	Status  int               `json:"status"` // 0 drops the connection
	Headers map[string]string `json:"headers"`
	Body    object            `json:"body"`
	Text    string            `json:"text"`    // instead of a body
	Interim []int             `json:"interim"` // answers with status 1xx that come first
}

// A script is the three nodes of a vector.
type script struct {
	addresses map[string]string // by the name of the node
	requests  inbox[*request]   // those that need a step, and those that close a session

	mu          sync.Mutex
	replies     map[string]reply
	automatic   object            // replies by path
	sessions    int               // opened so far
	replaced    map[string]object // the status of each node that has left the cluster c1
	oldSessions int               // opened before that
}

func startScript(t *testing.T) *script {
	s := &script{addresses: map[string]string{}, automatic: object{openPath: "normal", renewPath: "normal", closePath: "normal"}}
	for _, node := range []string{"A", "B", "C"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(node, w, r) }))
		t.Cleanup(server.Close) // after the end of the driver, which ends all requests
		s.addresses[node] = server.Listener.Addr().String()
	}
	return s
}

func readRequest(node string, in *http.Request) *request {
	r := &request{node: node, path: strings.TrimPrefix(in.URL.Path, "/v1/"), header: in.Header, at: time.Now(), reply: make(chan reply, 1)}
	if r.path == "locks:unlock" {
		r.path = "calls:cancel" // which has the same fields and the same effect
	}
	body, err := io.ReadAll(in.Body)
	types, known := messages[r.path]
	switch {
	case err != nil:
		panic(http.ErrAbortHandler) // the client has given up this request
	case in.Method == http.MethodGet:
	case !known || in.Method != http.MethodPost || !strings.HasPrefix(in.Header.Get("Content-Type"), "application/json"):
		r.fault = fmt.Errorf("no vector has %s %s with the content type %q", in.Method, in.URL, in.Header.Get("Content-Type"))
	default:
		r.body, r.fault = normalize(body, types.request)
	}
	return r
}

func (s *script) serve(node string, w http.ResponseWriter, in *http.Request) {
	r := readRequest(node, in)
	s.mu.Lock()
	automatic := s.automatic[r.path]
	s.mu.Unlock()
	if in.Method == http.MethodGet {
		automatic = "NOT_FOUND" // a client may ask who holds a lock, for the text of an error
	}
	cluster, answered := s.serveReplaced(r)
	if answered {
		automatic = "silence"
	}
	if automatic == nil || r.path == closePath || r.fault != nil {
		s.requests.add(r)
	}
	if automatic != nil && r.fault == nil {
		s.answer(r, automatic, nil)
	}
	select {
	case <-in.Context().Done():
	case reply := <-r.reply:
		if reply.Status == 0 {
			panic(http.ErrAbortHandler)
		}
		for _, status := range reply.Interim {
			w.WriteHeader(status)
		}
		w.Header().Set("Content-Type", "application/json")
		if reply.Status == http.StatusOK {
			w.Header().Set("Coord-Cluster", cluster)
		}
		for name, value := range reply.Headers {
			w.Header().Set(name, value)
		}
		w.WriteHeader(reply.Status)
		if reply.Body != nil {
			reply.Text = encode(reply.Body)
		}
		_, _ = io.WriteString(w, reply.Text) // the client may have given up
	}
}

// replace moves nodes to other clusters.
func (s *script) replace(statuses map[string]object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replaced, s.oldSessions = statuses, s.sessions
}

// serveReplaced returns the cluster of a request's node. If the node was replaced, it answers requests for its
// status and for another cluster, and marks those of old sessions as faulty.
func (s *script) serveReplaced(r *request) (cluster string, answered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.replaced[r.node]
	if status == nil {
		return "c1", false
	}
	if len(status) == 0 { // the node is silent
		if r.path != "status" && r.path != "leader" {
			r.fault = errors.New("the client should have avoided this silent node")
		}
		return "", true
	}
	cluster = status["cluster_id"].(string)
	if engine, ok := status["engine_cluster_id"].(string); ok {
		cluster += "/" + engine
	}
	switch named := r.header.Get("Coord-Cluster"); {
	case named != "" && named != cluster:
		r.reply <- substitute(s.replies["WRONG_CLUSTER"], strings.NewReplacer("c2", cluster))
		return cluster, true
	case r.path == "status":
		r.reply <- reply{Status: http.StatusOK, Body: merge(object{"engine_cluster_id": "", "restored_from": []string{}}, status)}
		return cluster, true
	}
	for session := 1; session <= s.oldSessions; session++ {
		if strings.Contains(encode(r.body), encode(lease(session))) {
			r.fault = fmt.Errorf("session %d belongs to the old cluster", session)
		}
	}
	return cluster, false
}

func (s *script) automate(replies object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.automatic, replies)
}

// answer gives a request the reply of a step: a body or a name.
func (s *script) answer(r *request, with any, headers map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := reply{Status: http.StatusOK}
	if body, ok := with.(object); ok {
		out.Body = body
	} else {
		switch with {
		case "silence":
			return
		case "drop":
			out.Status = 0
		case nil, "normal":
			out.Body = s.normalBody(r)
		default:
			out = s.replies[with.(string)]
		}
	}
	out.Headers = merge(out.Headers, headers)
	select {
	case r.reply <- out:
	default: // a close has its reply already
	}
}

func (s *script) normalBody(r *request) object {
	switch r.path {
	case openPath:
		s.sessions++
		return object{"lease": lease(s.sessions), "ttl": r.body["ttl"]}
	case renewPath:
		var renewals []string
		for range r.body["leases"].([]any) {
			renewals = append(renewals, "RENEWAL_RENEWED")
		}
		return object{"renewals": renewals}
	default:
		return object{}
	}
}

// merge returns a new map with the entries of both. Those of the second win.
func merge[V any](first, second map[string]V) map[string]V {
	merged := map[string]V{}
	maps.Copy(merged, first)
	maps.Copy(merged, second)
	return merged
}
