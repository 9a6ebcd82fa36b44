package capacity

import "coordd.dev/internal/core/machine"

// smallPayload is the size below which a payload is considered small. In etcd's history, a small payload takes about
// as much space as a lock operation.
const smallPayload = 1 << 10

// TrackDatabase makes the guard limit payloads by the usage of etcd's database. The database retains a
// payload for minutes after it has left the state, so it can fill up while the state stays small. The
// usage function must not block, and must report 0 if the usage is unknown.
func (g *Guard) TrackDatabase(usage func() Usage) { g.database.Store(&usage) }

func (g *Guard) databaseUsage() (u Usage, known bool) {
	if usage := g.database.Load(); usage != nil {
		u = (*usage)()
	}
	u.Max = u.Bytes
	return u, u.Used > 0
}

// DatabaseRejects reports whether etcd's database has no room for a demand. grows indicates whether the
// op grows the state. Small payloads may use the reserve. Ops without a payload are never rejected,
// because the engine paces them.
func (g *Guard) DatabaseRejects(d machine.Demand, grows bool) bool {
	if d.Payload == 0 || d.Finishes || !grows && d.Bytes < smallPayload {
		return false
	}
	room, reserve := g.databaseRoom()
	if d.Bytes < smallPayload {
		room += reserve
	}
	return room < bytesOf(d)
}

// ReserveHistory is like Reserve, but for an op that does not grow the state, such as overwriting a value.
func (g *Guard) ReserveHistory(r *Reservation, d machine.Demand) {
	r.history += d.Bytes
	g.pendingHistory.Add(d.Bytes)
}

// databaseRoom returns the space that is left in etcd's database, and the size of the reserve that is
// available in addition.
func (g *Guard) databaseRoom() (room, reserve int64) {
	const unlimited = 1 << 60
	pending := g.pendingPayloads.Load() + g.pendingHistory.Load() // read first, so that a concurrently applied op is not missed
	u, known := g.databaseUsage()
	if !known || u.Assumed {
		return unlimited, 0
	}
	return u.Bytes - u.Used - pending, u.Reserve
}
