package clientsession

import (
	"pgregory.net/rapid"
)

// An serverMessage is a message to the server.
type serverMessage struct {
	epoch  uint64 // 0 for renewals, which may overtake each other
	attach *Attach
	frame  *Frame
	lease  *Lease
}

// A streamMessage is a message to the client on the stream of an epoch.
type streamMessage struct {
	epoch uint64
	clientMessage
}

func (w *world) connect() {
	w.secrets++
	a, ok := w.session.Connect(w.now(), Secret{w.secrets})
	if !ok {
		return
	}
	if a.Epoch <= w.epoch {
		w.t.Fatalf("epoch %d follows %d", a.Epoch, w.epoch)
	}
	w.epoch, w.connected = a.Epoch, true
	w.epochs[a.Epoch] = a.Session
	w.toServer = append(w.toServer, serverMessage{epoch: a.Epoch, attach: &a})
}

// loseStream ends the stream. Its last messages are lost, or arrive late.
func (w *world) loseStream() {
	if !w.connected {
		return
	}
	w.connected = false
	w.session.Disconnect(w.epoch)
	if n := len(w.toServer); n > 0 && rapid.Bool().Draw(w.t, "lost") {
		// A stream can only lose its last messages.
		keep := rapid.IntRange(0, n).Draw(w.t, "arrives")
		left := w.toServer[:keep:keep]
		for _, u := range w.toServer[keep:] {
			if u.epoch != w.epoch {
				left = append(left, u)
			}
		}
		w.toServer = left
	}
	if rapid.Bool().Draw(w.t, "answers lost") {
		w.toClient = nil
	}
}

// duplicate makes a message to the server arrive twice.
func (w *world) duplicate() {
	if len(w.toServer) == 0 {
		return
	}
	i := rapid.IntRange(0, len(w.toServer)-1).Draw(w.t, "which")
	w.toServer = append(w.toServer[:i+1], w.toServer[i:]...)
}

// deliverToServer delivers the next message of one of the streams to the server, or any renewal.
func (w *world) deliverToServer() {
	if len(w.toServer) == 0 {
		return
	}
	i := rapid.IntRange(0, len(w.toServer)-1).Draw(w.t, "which")
	for j := 0; j < i; j++ {
		if w.toServer[j].epoch == w.toServer[i].epoch {
			i = j // the message before it on its stream
			break
		}
	}
	w.serverReceives(i)
}

func (w *world) serverReceives(i int) {
	u := w.toServer[i]
	w.toServer = append(w.toServer[:i:i], w.toServer[i+1:]...)
	switch {
	case u.attach != nil:
		w.server.attach(*u.attach)
	case u.frame != nil:
		// A stream whose Attach was never answered has no session.
		if s := w.epochs[u.epoch]; s != 0 {
			w.server.frame(s, *u.frame)
		}
	case u.lease != nil:
		w.server.renew(*u.lease)
	}
}

// deliverToClient delivers the next message of one of the streams to the client, or the answer to any renewal.
func (w *world) deliverToClient() {
	if len(w.toClient) == 0 {
		return
	}
	i := rapid.IntRange(0, len(w.toClient)-1).Draw(w.t, "which")
	for j := 0; j < i; j++ {
		if w.toClient[j].epoch == w.toClient[i].epoch && w.toClient[i].epoch != 0 {
			i = j
			break
		}
	}
	w.clientReceives(i)
}

func (w *world) clientReceives(i int) {
	d := w.toClient[i]
	w.toClient = append(w.toClient[:i:i], w.toClient[i+1:]...)
	switch {
	case d.attached != nil:
		// If the Attach came twice, it has opened two sessions. The stream belongs to the first
		// one.
		if w.epochs[d.epoch] == 0 {
			w.epochs[d.epoch] = d.attached.Session
		}
		opening := w.session.stream.state == streamOpening && w.session.stream.epoch == d.epoch
		w.session.Attached(w.now(), d.epoch, *d.attached)
		if id, _ := w.session.Current(); opening && id == 0 {
			w.seen["opened too late"]++
		}
	case d.answers != nil:
		w.session.Receive(w.now(), d.epoch, d.answers)
	case d.over != nil:
		w.session.SessionEnded(w.now(), d.over.session, d.over.reason)
		if d.epoch == w.epoch {
			w.connected = false
			w.session.Disconnect(w.epoch)
		}
	case d.renewed != nil:
		if d.renewed.r == Renewed && d.renewed.lease.Start < w.session.current.renewedAt {
			w.seen["renewed out of order"]++
		}
		w.session.Renewed(w.now(), d.renewed.lease, d.renewed.r)
	}
}
