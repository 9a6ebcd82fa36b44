package quota

import (
	"cmp"
	"strings"

	"coordd.dev/internal/core/wire"
)

// A Client is the name under which usage is counted: "principal NAME", "host ADDRESS", or one of the constants.
type Client string

const (
	// Nobody has what programs without a principal do over loopback, and what is older than version 9 of the machine.
	Nobody Client = ""

	// Nodes has the sessions in which nodes send the commands of Redis clients. No limit of the cluster applies
	// to it, because those clients must always be able to release their keys.
	Nodes Client = "nodes"

	// Cluster stands for all clients together. Its quota lowers the limits of the cluster.
	Cluster Client = "cluster"
)

// Principal returns the client for a principal of the credentials file.
func Principal(name string) Client { return Client("principal " + name) }

// Host returns the client for an IP address, in a cluster without a credentials file.
func Host(address string) Client { return Client("host " + address) }

// Principal returns the argument of [Principal], or "" for another client.
func (c Client) Principal() string { return c.after("principal ") }

// Host returns the argument of [Host], or "" for another client.
func (c Client) Host() string { return c.after("host ") }

func (c Client) after(prefix string) string {
	if name, ok := strings.CutPrefix(string(c), prefix); ok {
		return name
	}
	return ""
}

// Compare orders clients by name.
func (c Client) Compare(other Client) int { return cmp.Compare(c, other) }

// Append appends the encoding of the client.
func (c Client) Append(b []byte) []byte { return wire.AppendString(b, c) }

// DecodeClient decodes a client. Equal names share their memory, because millions of records may have them.
func DecodeClient(d *wire.Decoder) Client { return Client(d.Shared()) }

// AppendOwner appends the client as the last field of a record. A record of Nobody has no such field.
func (c Client) AppendOwner(b []byte) []byte { return wire.AppendOptional(b, string(c)) }

// DecodeOwner decodes what AppendOwner appended.
func DecodeOwner(d *wire.Decoder) Client {
	if !d.More() {
		return Nobody
	}
	c := DecodeClient(d)
	if c == Nobody {
		d.Fail("an empty owner")
	}
	return c
}

// A Quota limits a client's resource usage. The zero value uses the defaults in rule Q2.
type Quota struct {
	Limits Amounts // 1 to Resource.Max, or 0 for the default
	Admin  bool    // the cluster's limit of sessions does not apply
}

// Append appends the encoding of the quota: pairs of a resource and its limit, so that later versions can add
// resources, and then 0.
func (q Quota) Append(b []byte) []byte {
	b = wire.AppendBool(b, q.Admin)
	for r := range Resources() {
		if q.Limits[r] != 0 {
			b = wire.AppendInt(wire.AppendUint(b, r), q.Limits[r])
		}
	}
	return append(b, 0)
}

// DecodeQuota decodes a quota.
func DecodeQuota(d *wire.Decoder) Quota {
	q := Quota{Admin: d.Bool()}
	for last, r := Resource(0), decodeResource(d); r != 0; last, r = r, decodeResource(d) {
		if q.Limits[r] = d.Int(); r <= last || q.Limits[r] < 1 || q.Limits[r] > r.Max() {
			d.Fail("invalid quota")
		}
	}
	return q
}

func decodeResource(d *wire.Decoder) Resource { return Resource(d.Uint(uint64(end - 1))) }

// A Usage is how much of one limit is used.
type Usage struct {
	Client      Client // or Cluster
	Resource    Resource
	Used, Limit int64
}

// Fraction returns how much of the limit is used. It may exceed 1 (rule Q4).
func (u Usage) Fraction() float64 { return float64(u.Used) / float64(u.Limit) }

// IsHigh reports whether operators should be warned, because 80% of the limit are used.
func (u Usage) IsHigh() bool { return 5*u.Used >= 4*u.Limit }

// Encode returns the usage as the data of a refusal.
func (u Usage) Encode() string {
	return string(wire.AppendInt(wire.AppendInt(wire.AppendUint(u.Client.Append(nil), u.Resource), u.Used), u.Limit))
}

// DecodeUsage decodes the data of a refusal. ok is false if it has none, because it is not about a resource.
func DecodeUsage(data string) (u Usage, ok bool) {
	d := wire.NewDecoder([]byte(data))
	u = Usage{Client(d.String()), decodeResource(d), d.Int(), d.Int()}
	return u, d.Close() == nil
}
