package quota

import (
	"cmp"
	"strings"

	"coordd.dev/internal/core/wire"
)

// A Client identifies who is charged for usage. It is "principal NAME", "host ADDRESS", or one of the
// constants below.
type Client string

const (
	// Nobody is charged for loopback clients that have no principal, and for anything created before state
	// machine version 9.
	Nobody Client = ""

	// Nodes is charged for the sessions that nodes use to send commands on behalf of Redis clients. It is
	// exempt from the cluster's session limit, because Redis clients must always be able to release their keys.
	Nodes Client = "nodes"

	// Cluster represents all clients combined. Its quota lowers the cluster limits.
	Cluster Client = "cluster"
)

// Principal returns the client for a principal of the credentials file.
func Principal(name string) Client { return Client("principal " + name) }

// Host returns the client for an IP address, in a cluster without a credentials file.
func Host(address string) Client { return Client("host " + address) }

// Principal returns the name that was passed to [Principal], or "" if c is not a principal.
func (c Client) Principal() string { return c.after("principal ") }

// Host returns the address that was passed to [Host], or "" if c is not a host.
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

// DecodeClient decodes a client. It interns the name, because millions of records may contain it.
func DecodeClient(d *wire.Decoder) Client { return Client(d.Shared()) }

// AppendOwner appends the client as the last field of a record. The field is omitted if the client is Nobody.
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
	Admin  bool    // exempt from the cluster's session limit
}

// Append appends the encoding of the quota. The limits are encoded as a zero-terminated list of (resource,
// limit) pairs, so that later versions can add resources.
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

// A Usage describes how much of a limit is in use.
type Usage struct {
	Client      Client // or Cluster
	Resource    Resource
	Used, Limit int64
}

// Fraction returns how much of the limit is used. It may exceed 1 (rule Q4).
func (u Usage) Fraction() float64 { return float64(u.Used) / float64(u.Limit) }

// IsHigh reports whether usage has reached 80% of the limit, at which point operators should be warned.
func (u Usage) IsHigh() bool { return 5*u.Used >= 4*u.Limit }

// Encode encodes the usage so that it can be attached to a rejection.
func (u Usage) Encode() string {
	return string(wire.AppendInt(wire.AppendInt(wire.AppendUint(u.Client.Append(nil), u.Resource), u.Used), u.Limit))
}

// DecodeUsage decodes the data attached to a rejection. ok is false if the data is not a Usage, which means
// that the rejection is not about a resource.
func DecodeUsage(data string) (u Usage, ok bool) {
	d := wire.NewDecoder([]byte(data))
	u = Usage{Client(d.String()), decodeResource(d), d.Int(), d.Int()}
	return u, d.Close() == nil
}
