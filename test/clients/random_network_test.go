package clients_test

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/test/daemons"
)

// requestFaults each affect a single request.
var requestFaults = []verdict{
	swallow, dropResponse, delayRequest, delayResponse, lateRequest, cut, loseAnswer, resetRequest, resetResponse, truncate,
}

const (
	// faultPeriod is the number of requests in which each of the requestFaults occurs once, at a random position.
	faultPeriod = 200

	// maxDelay exceeds the first attempt timeout (rule K3). Most delays are much shorter.
	maxDelay = 5 * time.Second
)

// An outage is a lasting fault. It begins by dropping the response to a certain request, so it always affects the node
// that the client is using, and always leaves a call in doubt.
type outage struct {
	name     string
	trigger  string  // it begins at the first request whose body contains this text
	verdict  verdict // for the later requests
	allNodes bool    // otherwise it affects only the node at which it began
	origin   *proxy  // nil until it begins
}

// A network connects one client to all nodes, and injects random faults.
type network struct {
	proxies []*proxy
	events  tally[string] // the outages that began, by name, and the acknowledgements of batches

	mu       sync.Mutex
	random   *rand.Rand
	schedule []int   // the rest of the current faultPeriod; a number that indexes requestFaults is a fault
	outage   *outage // nil if there is none
	healed   bool
}

func startNetwork(t *testing.T, c *daemons.Cluster, random *rand.Rand) *network {
	n := &network{random: random}
	for _, node := range c.Nodes() {
		p := startProxy(t, node.Client)
		p.delay = n.delay
		p.decide(func(m message) verdict { return n.judge(p, m) })
		n.proxies = append(n.proxies, p)
	}
	return n
}

func (n *network) endpoints() string {
	var addresses []string
	for _, p := range n.proxies {
		addresses = append(addresses, p.address())
	}
	return strings.Join(addresses, ",")
}

func (n *network) judge(p *proxy, m message) verdict {
	n.mu.Lock()
	defer n.mu.Unlock()
	if strings.HasSuffix(m.path, ":acknowledge") && bytes.Contains(m.body, []byte(`"indexes"`)) {
		n.events.add("batch acknowledged")
	}
	switch o := n.outage; {
	case n.healed:
		return pass
	case o == nil:
	case o.origin == nil && bytes.Contains(m.body, []byte(o.trigger)):
		o.origin = p
		n.events.add(o.name)
		return dropResponse
	case o.origin == p, o.origin != nil && o.allNodes:
		return o.verdict
	}
	if len(n.schedule) == 0 {
		n.schedule = n.random.Perm(faultPeriod)
	}
	next := n.schedule[0]
	n.schedule = n.schedule[1:]
	if next < len(requestFaults) {
		return requestFaults[next]
	}
	return pass
}

func (n *network) delay() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(math.Pow(n.random.Float64(), 3) * float64(maxDelay))
}

// setOutage replaces the current outage. Nil ends it.
func (n *network) setOutage(o *outage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.outage = o
}

// forceOutage begins the current outage if its trigger has not arrived. Such an outage is not counted.
func (n *network) forceOutage() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.outage.origin = cmp.Or(n.outage.origin, n.proxies[0])
}

// heal stops injecting faults. Delayed requests still arrive.
func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.healed = true
}

// faults returns how often each kind of fault has occurred.
func (n *network) faults() map[string]int {
	counts := map[string]int{}
	maps.Copy(counts, n.events.all())
	for _, p := range n.proxies {
		for v, count := range p.applied.all() {
			counts[string(v)] += count
		}
	}
	return counts
}
