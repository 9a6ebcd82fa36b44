package rig

import (
	"slices"
	"time"
)

// A Rule says what happens to the traffic from one host to another. The zero Rule is a healthy
// link. Proxies forward connections instead of packets: data waits instead of getting lost, and
// they do not support all rules.
type Rule struct {
	Loss      float64       // share of lost packets; 1 cuts the link without telling the sender
	Delay     time.Duration // of every packet
	Jitter    time.Duration // up to this much more, at random, so that packets overtake each other
	Reorder   float64       // share of packets that arrive some milliseconds after later ones
	Duplicate float64       // share of packets that arrive twice
	Rate      int           // bytes a second; packets that would wait longer than a second are lost

	Reset bool // break connections, and tell the sender

	// Hold keeps all packets until the rule has been in force for this long, or ends. They then
	// arrive together, in order.
	Hold time.Duration

	Only Class // the only class of traffic that the rule applies to
}

// healthy reports whether the rule has no effect.
func (r Rule) healthy() bool {
	r.Only = 0
	return r == Rule{}
}

// A Class is a kind of traffic. The port of a connection decides its class.
type Class uint8

// The classes of traffic.
const (
	Everything Class = iota
	Peers            // between nodes
	Clients          // between clients and nodes
	Admin            // HTTP, to the admin port
	Other
	numClasses
)

// The ports on which nodes listen.
const (
	clientPort = 7600
	peerPort   = 7601
	adminPort  = 7602
	redisPort  = 7603
)

func classOf(port uint16) Class {
	switch port {
	case clientPort, redisPort:
		return Clients
	case peerPort:
		return Peers
	case adminPort:
		return Admin
	default:
		return Other
	}
}

// A Link is one direction between two hosts, given by their names.
type Link struct{ From, To string }

// Counts say how much traffic a link has had since the network was created.
type Counts struct {
	Packets, Bytes                     int64 // sent, including lost ones
	Dropped, Delayed, Duplicated, Held int64 // numbers of packets
}

func (c *Counts) add(o Counts) {
	c.Packets += o.Packets
	c.Bytes += o.Bytes
	c.Dropped += o.Dropped
	c.Delayed += o.Delayed
	c.Duplicated += o.Duplicated
	c.Held += o.Held
}

// OneWay returns the links from one group of hosts to another.
func OneWay(from, to []string) []Link {
	var links []Link
	for _, f := range from {
		for _, t := range to {
			if f != t {
				links = append(links, Link{From: f, To: t})
			}
		}
	}
	return links
}

// Between returns the links between two groups of hosts, in both directions. To cut them is a
// partition.
func Between(a, b []string) []Link { return slices.Concat(OneWay(a, b), OneWay(b, a)) }

// Among returns all links between the given hosts.
func Among(hosts []string) []Link { return OneWay(hosts, hosts) }

// LinksOf returns the links between one host and others, in both directions.
func LinksOf(one string, others []string) []Link { return Between([]string{one}, others) }

// Bridge returns the links between two halves of the hosts. If they are cut, only the host in the
// middle can reach both halves.
func Bridge(middle string, hosts []string) []Link {
	rest := slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == middle })
	half := len(rest) / 2
	return Between(rest[:half], rest[half:])
}

// Ring returns the links to cut so that each host can reach a majority, but no two hosts can reach
// the same one: of five hosts in a ring, each can reach its two neighbours. With fewer than five
// hosts there is nothing to cut.
func Ring(hosts []string) []Link {
	var links []Link
	n := len(hosts)
	reach := (n/2 + 1) / 2 // number of neighbours on each side; together with the host they are a majority
	for i, from := range hosts {
		for j, to := range hosts {
			if min((i-j+n)%n, (j-i+n)%n) > reach {
				links = append(links, Link{From: from, To: to})
			}
		}
	}
	return links
}
