package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/endpoint"
)

// memberWait is the timeout for a member that was discovered through another node. Its address may be
// unreachable from this machine.
const memberWait = 2 * time.Second

// A survey queries the status of the endpoints, and of all members that they report.
//
// It applies the Go client's rules to a discovered address. With TLS, the certificate must be valid for the address.
// Without TLS, the address must be on this machine, unless --insecure-allow-remote is set and there is no token. A
// node therefore cannot make coordctl send its token to another host.
type survey struct {
	*app.App
	own     endpoint.Cluster // the cluster that the user selected; zero accepts any
	results chan surveyed
	pending int
	known   []*coordv1.Member // members found by an earlier survey

	patience  time.Duration // how long to wait for the first response
	responded chan struct{} // closed at the first response
	latency   time.Duration // the latency of the first response; set before responded is closed

	endpoints []nodeJSON // in command-line order
	members   []nodeJSON // other nodes, discovered from the responses
	asked     map[string]bool
}

// A surveyed value holds the result of querying one address.
type surveyed struct {
	node  nodeJSON
	place int // index in endpoints, or -1 for a discovered member
}

// surveyNodes returns the state of each endpoint, followed by the other members in name order. It also queries the
// members in known, which were found by an earlier survey.
//
// The patience argument is the timeout for the first response. Once that response arrives, the wait argument is the
// timeout for the other endpoints. The remaining timeouts are extended by the latency of the first response, because
// connecting might be slow.
func surveyNodes(ctx context.Context, a *app.App, targets []string, patience, wait time.Duration, known []*coordv1.Member) []nodeJSON {
	own := a.NamedCluster()
	s := &survey{App: a, own: own, results: make(chan surveyed), endpoints: make([]nodeJSON, len(targets)), asked: make(map[string]bool), known: known}
	s.patience, s.responded = patience, make(chan struct{})
	for i, target := range targets {
		s.asked[target] = true
		s.ask(ctx, surveyed{nodeJSON{Endpoint: target}, i}, wait)
	}
	for _, m := range known {
		s.askMember(ctx, m)
	}
	for s.pending > 0 {
		r := <-s.results
		s.pending--
		if r.node.response != nil && s.latency == 0 {
			s.latency = max(1, r.node.latency)
			close(s.responded)
		}
		if r.place >= 0 {
			s.endpoints[r.place] = r.node
		} else {
			r.node.checkMember()
			s.members = append(s.members, r.node)
		}
		if r.node.response == nil || !own.Matches(endpoint.ClusterOf(r.node.response)) {
			continue
		}
		for _, m := range r.node.response.GetMembers() {
			if !s.hasAnswered(m.GetId()) {
				s.askMember(ctx, m)
			}
		}
	}
	return s.result()
}

// ask queries one address in the background and sends the result to s.results.
func (s *survey) ask(ctx context.Context, r surveyed, wait time.Duration) {
	s.pending++
	go func() { // exits once surveyNodes has received the result
		ctx, cancel := context.WithCancelCause(ctx)
		var limit sync.WaitGroup
		limit.Go(func() { s.enforceLimit(ctx, wait, func() { cancel(app.ErrNoAnswer) }) })
		start := time.Now()
		response, err := s.StatusOf(ctx, r.node.Endpoint)
		cancel(nil)
		limit.Wait()
		if status.Code(err) == codes.Canceled && errors.Is(context.Cause(ctx), app.ErrNoAnswer) {
			err = status.Error(codes.DeadlineExceeded, app.ErrNoAnswer.Error())
		}
		if err != nil {
			r.node.Error, r.node.err = app.CallError("status", r.node.Endpoint, err).Reason, err
		} else {
			r.node.fill(response)
			r.node.latency = time.Since(start)
		}
		s.results <- r
	}()
}

// enforceLimit calls expire when a node has taken too long to respond. It returns when ctx is done.
func (s *survey) enforceLimit(ctx context.Context, wait time.Duration, expire func()) {
	stop := app.RunAfterRunning(s.patience, expire)
	select {
	case <-s.responded:
		stop()
		stop = app.RunAfterRunning(min(wait, time.Duration(s.Timeout))+s.latency, expire)
		<-ctx.Done()
	case <-ctx.Done():
	}
	stop()
}

// askMember queries a member at the address that another node reported, unless the connection flags forbid
// that address.
func (s *survey) askMember(ctx context.Context, m *coordv1.Member) {
	address := m.GetClientAddress()
	if address == "" || s.asked[address] {
		return
	}
	s.asked[address] = true
	node := nodeJSON{Endpoint: address, Discovered: true, member: m}
	if err := s.CheckEndpoint(address); err != nil {
		node.Error, node.err = "not queried: it "+err.Error(), err
		s.members = append(s.members, node)
		return
	}
	s.ask(ctx, surveyed{node, -1}, memberWait)
}

// checkMember discards a response that came from a different node than expected. From this machine, a
// discovered address might lead to an unrelated cluster.
func (v *nodeJSON) checkMember() {
	if v.response != nil && v.NodeID != v.member.GetId() {
		*v = nodeJSON{Endpoint: v.Endpoint, Discovered: true, member: v.member, Error: "a different node responded at this address: " + v.label()}
	}
}

func (s *survey) hasAnswered(nodeID string) bool {
	return findNode(s.endpoints, nodeID) != nil || findNode(s.members, nodeID) != nil
}

// findNode returns the node with the given ID if it responded, or nil.
func findNode(nodes []nodeJSON, id string) *nodeJSON {
	i := slices.IndexFunc(nodes, func(v nodeJSON) bool { return v.response != nil && v.NodeID == id })
	if i < 0 {
		return nil
	}
	return &nodes[i]
}

// result returns the endpoints, followed by the remaining members in name order.
func (s *survey) result() []nodeJSON {
	var others []nodeJSON
	for _, m := range s.knownMembers() {
		if v := findNode(s.endpoints, m.GetId()); v != nil {
			v.member = m.Member
			continue
		}
		if v := findNode(s.members, m.GetId()); v != nil {
			v.member = m.Member
			others = append(others, *v)
			continue
		}
		at := func(v nodeJSON) bool {
			return v.response == nil && v.Endpoint != "" && v.Endpoint == m.GetClientAddress()
		}
		if i := slices.IndexFunc(s.endpoints, at); i >= 0 {
			s.endpoints[i].fillSilent(m)
			continue
		}
		v := nodeJSON{Endpoint: m.GetClientAddress(), Discovered: true, Error: "no other node knows its client address"}
		if i := slices.IndexFunc(s.members, func(v nodeJSON) bool { return v.Endpoint == m.GetClientAddress() }); i >= 0 {
			v = s.members[i]
		}
		v.fillSilent(m)
		others = append(others, v)
	}
	slices.SortStableFunc(others, func(a, b nodeJSON) int { return cmp.Compare(a.Node, b.Node) })
	return slices.Concat(s.endpoints, others)
}

// A knownMember combines what all nodes know about a member.
type knownMember struct {
	*coordv1.Member
	heardBy  string // the node that heard from the member most recently; "" if none has
	byLeader bool   // whether heardBy is the leader
}

// knownMembers returns the members of each cluster, as reported by the node with the most up-to-date view.
func (s *survey) knownMembers() (members []knownMember) {
	answers := slices.DeleteFunc(slices.Concat(s.endpoints, s.members), func(v nodeJSON) bool {
		return v.response == nil || !s.own.Matches(endpoint.ClusterOf(v.response))
	})
	slices.SortStableFunc(answers, func(a, b nodeJSON) int {
		return cmp.Compare(b.memberRank(), a.memberRank())
	})
	clusters := make(map[string]bool)
	for _, v := range answers {
		// A node that has not applied its log reports no cluster id, and its member list may be out of date.
		if clusters[v.Cluster] || len(v.response.GetMembers()) == 0 || v.Cluster == "" && len(members) > 0 {
			continue
		}
		clusters[v.Cluster] = true
		for _, m := range v.response.GetMembers() {
			same := func(known knownMember) bool { return known.GetId() == m.GetId() }
			if !slices.ContainsFunc(members, same) {
				members = append(members, combineMember(m, v.Cluster, answers))
			}
		}
	}
	if len(members) == 0 {
		for _, m := range s.known {
			members = append(members, combineMember(m, "", nil))
		}
	}
	return members
}

// memberRank scores how up to date a node's member list is likely to be. Higher is better.
func (v *nodeJSON) memberRank() int {
	switch {
	case v.response.GetLeading():
		return 2
	case v.Ready:
		return 1
	}
	return 0
}

// combineMember returns m, extended with what the other nodes of its cluster know about that member. If the leader
// responded, its response must be first in answers. The leader's view of the member's liveness then overrides the
// other views, because the leader probes more often.
func combineMember(m *coordv1.Member, cluster string, answers []nodeJSON) knownMember {
	known := knownMember{Member: proto.CloneOf(m)}
	known.HeardAgo = nil
	leaderKnows := false
	for _, v := range answers {
		for _, other := range v.response.GetMembers() {
			if v.Cluster != cluster || other.GetId() != m.GetId() {
				continue
			}
			known.Name = cmp.Or(known.Name, other.GetName())
			known.ClientAddress = cmp.Or(known.ClientAddress, other.GetClientAddress())
			if ago := other.GetHeardAgo(); !leaderKnows && ago != nil && (known.HeardAgo == nil || ago.AsDuration() < known.HeardAgo.AsDuration()) {
				known.HeardAgo, known.heardBy, known.byLeader = ago, v.Node, v.Role == display.Leader
			}
		}
		hears := func(m *coordv1.Member) bool { return m.GetHeardAgo() != nil }
		leaderKnows = leaderKnows || v.Cluster == cluster && v.Role == display.Leader && slices.ContainsFunc(v.response.GetMembers(), hears)
	}
	return known
}

// isRefused reports whether the connection was refused. In that case the node has probably just exited,
// even if other nodes heard from it recently.
func (v *nodeJSON) isRefused() bool {
	return strings.Contains(status.Convert(v.err).Message(), syscall.ECONNREFUSED.Error()) // gRPC does not wrap the error
}

// fillSilent fills in what the other nodes know about a member that did not respond.
func (v *nodeJSON) fillSilent(m knownMember) {
	v.member = m.Member
	v.Node, v.NodeID = m.GetName(), m.GetId()
	if m.HeardAgo != nil {
		v.HeardAgo, v.HeardBy = display.Duration(m.GetHeardAgo().AsDuration()), m.heardBy
		v.heardByLeader = m.byLeader && !v.isRefused()
	}
}
