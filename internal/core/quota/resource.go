package quota

import (
	"iter"

	"coordd.dev/internal/core"
)

// A Resource is something that the cluster has a limited amount of. The values are stored in the log
// and in snapshots, and must never be reordered.
type Resource uint8

// The resources. [Resource.Noun] describes what each one measures.
const (
	Sessions Resource = iota + 1
	RedisKeys
	Holds
	Leaderships
	Waits
	WaitingBytes
	NamedHolds
	Semaphores
	SlotRanges
	Limiters
	Reservations
	WaitGroups
	Onces
	OnceBytes
	Maps
	MapBytes
	Channels
	ChannelBytes
	ResultBytes // not a quota
	RequestIDs  // not a quota

	end // one above the last resource
)

// These shares are the default quotas of each client. Until AddReserve is called, they are also the limits
// for the whole cluster.
const (
	SessionShare      = 100_000
	HoldShare         = 1<<20 + 1<<16
	WaitingBytesShare = 256 << 20
	SlotRangeShare    = 1 << 22
	MapShare          = 100_000
	BytesShare        = 1 << 30   // for each of onces, maps and channels
	CountShare        = 1_000_000 // for all other resources

	// NamedShare is the share of RedisKeys and Waits for all clients except Nobody.
	NamedShare = 250_000
)

// OnceOverdraft is the number of bytes by which running onces may exceed the limits on OnceBytes when
// they store their results. Reserving space for each run instead would limit how many can run at once.
const OnceOverdraft = 64 << 20

//nolint:gochecknoglobals // a constant table
var resources = [end]struct {
	name, noun string
	share      int64
	kind       core.Kind
}{
	Sessions:     {"sessions", "sessions", SessionShare, 0},
	RedisKeys:    {"redis_keys", "Redis keys", HoldShare, 0},
	Holds:        {"holds", "holds of locks and semaphores", HoldShare, 0},
	Leaderships:  {"leaderships", "leaderships", CountShare, 0},
	Waits:        {"waits", "waits", CountShare, 0},
	WaitingBytes: {"waiting_bytes", "of elements that wait to be sent", WaitingBytesShare, 0},
	NamedHolds:   {"context_holds", "holds in the contexts of waiting calls", CountShare, 0},
	Semaphores:   {"semaphores", "semaphores", CountShare, core.Semaphore},
	SlotRanges:   {"slot_ranges", "ranges of slots", SlotRangeShare, 0},
	Limiters:     {"limiters", "limiters", CountShare, core.Limiter},
	Reservations: {"reservations", "reservations of limiters", CountShare, core.Limiter},
	WaitGroups:   {"waitgroups", "wait groups", CountShare, core.WaitGroup},
	Onces:        {"onces", "onces", CountShare, core.Once},
	OnceBytes:    {"once_bytes", "in results of onces", BytesShare, core.Once},
	Maps:         {"maps", "maps", MapShare, core.Map},
	MapBytes:     {"map_bytes", "in maps", BytesShare, core.Map},
	Channels:     {"channels", "channels", CountShare, core.Channel},
	ChannelBytes: {"channel_bytes", "in channels", BytesShare, core.Channel},
	ResultBytes:  {"result_bytes", "in results that are kept for retries", BytesShare, 0},
	RequestIDs:   {"request_ids", "request IDs that are kept for retries", 128 * SessionShare, 0},
}

// Resources yields all resources in the order of their values.
func Resources() iter.Seq[Resource] {
	return func(yield func(Resource) bool) {
		for r := Sessions; r < end && yield(r); r++ {
		}
	}
}

// Quotas yields the resources for which [Resource.IsQuota] is true.
func Quotas() iter.Seq[Resource] {
	return func(yield func(Resource) bool) {
		for r := Sessions; r.IsQuota() && yield(r); r++ {
		}
	}
}

// IsQuota reports whether operators can limit the resource. The other resources are only reported, and
// never cause a call to be rejected (rule Q6).
func (r Resource) IsQuota() bool { return r < ResultBytes }

// ParseResource is the inverse of String. It accepts only resources that have a quota.
func ParseResource(name string) (Resource, bool) {
	for r := range Quotas() {
		if r.String() == name {
			return r, true
		}
	}
	return 0, false
}

// String returns the name of the resource in the credentials file, the API and metrics, such as "map_bytes".
func (r Resource) String() string { return resources[r].name }

// Noun returns the words that follow an amount of the resource, as in "12 maps" or "3 MiB in maps".
func (r Resource) Noun() string { return resources[r].noun }

// IsBytes reports whether amounts of the resource are bytes.
func (r Resource) IsBytes() bool {
	return r == WaitingBytes || r == OnceBytes || r == MapBytes || r == ChannelBytes || r == ResultBytes
}

// Kind returns the kind of object that must be deleted to free the resource, or 0 if the resource is
// freed when sessions end.
func (r Resource) Kind() core.Kind { return resources[r].kind }

// Max returns the highest limit that a cluster or a client can have.
func (r Resource) Max() int64 { return 2 * resources[r].share }

// Amounts holds one number per resource.
type Amounts [end]int64

// A Charge records how much of a resource a client is using. If the charge is for a session, the On
// field is zero.
type Charge struct {
	Client   Client
	On       core.Object
	Resource Resource
	N        int64
}

// KeyCharge returns the charge for a Redis client's key, or for its place in the lock's queue.
func KeyCharge(c Client, name string) Charge {
	return Charge{c, core.Object{Kind: core.Lock, Name: name}, RedisKeys, 1}
}
