package machine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// drawsChannel reports whether the next arm or op is about a channel.
func (h *history) drawsChannel() bool { return h.channelShare > 0 && h.intn(h.channelShare) == 0 }

// drawChannelArm returns a send or a receive that mostly fits the existing channel. Few are
// invalid.
func (h *history) drawChannelArm() core.Arm {
	a := core.Arm{On: h.drawObject(core.Channel), Side: core.SideSend, N: 1, Value: fmt.Sprint("v ", h.intn(1000))}
	a.Limit, a.Codec = h.drawChannelProperties(a.On)
	if h.intn(20) > 9 {
		a.Side, a.Value = core.SideRecv, ""
		a.Ack = a.Limit != 0 && h.intn(2) == 0
	}
	switch h.intn(250) {
	case 0:
		a.N = int64(h.intn(2) * 2)
	case 1:
		a.Side = core.SideNone
	case 2:
		a.Shared = true
	case 3:
		a.Ack = true
	case 4:
		a.Value = "v"
	case 5:
		a.Limit = oneOf[int64](h, -2, 65537, 1<<20+1)
	case 6:
		a.On.Name = ""
	case 7:
		a.Value = strings.Repeat("v", 65537)
	}
	return a
}

// drawChannelProperties returns a capacity and a codec, mostly those of the existing channel.
func (h *history) drawChannelProperties(on core.Object) (capacity int64, codec string) {
	capacity = int64(h.intn(3))
	if h.intn(6) == 0 {
		codec = "json"
	}
	if ch := h.model.FindChannel(on); ch != nil && h.intn(12) > 0 {
		if capacity = ch.Capacity; h.intn(8) > 0 {
			codec = ch.Codec
		}
	}
	if h.intn(5) == 0 {
		capacity = core.AnyCapacity
	}
	return capacity, codec
}

// drawChannelOp returns an acknowledgement, an end, a close, a resize or a deletion. If the session
// holds an element, the op is mostly about it.
func (h *history) drawChannelOp(s core.SessionID, seq, target core.Seq) machine.Op {
	if h.batches && h.intn(3) == 0 {
		return machine.Op{Seq: seq, Type: machine.OpSendAll, Batch: h.drawBatch()}
	}
	op := machine.Op{Seq: seq, On: h.drawObject(core.Channel)}
	switch n := h.intn(20); {
	case n < 12:
		op = machine.Op{Seq: seq, Type: machine.OpAck, Target: target}
		delivered := func(c *model.Call) bool {
			return c.Session.ID == s && c.State == model.Held && c.Arms[0].On.Kind == core.Channel
		}
		if i := slices.IndexFunc(h.model.Calls, delivered); i >= 0 && h.intn(8) > 0 {
			if op.Target = h.model.Calls[i].Seq; h.intn(3) == 0 {
				op.Type = machine.OpEnd
			}
		}
	case n < 14:
		op.Type = machine.OpClose
		if op.N, op.Codec = h.drawChannelProperties(op.On); h.intn(30) == 0 {
			op.N = oneOf[int64](h, -2, 65537, 1<<20+1)
		}
		if h.intn(30) == 0 {
			op.On.Kind = core.Lock
		}
	case n < 16:
		op.Type, op.N = machine.OpResize, int64(h.intn(6))
	default:
		op.Type = machine.OpDelete
		for _, ch := range h.model.Channels {
			if ch.Closed && h.intn(2) == 0 {
				op.On = ch.On
			}
		}
	}
	if h.intn(60) == 0 {
		op.On.Name = ""
	}
	return op
}

// drawChannelCrowd returns many sends and receives for a channel whose capacity is said last, if at
// all. So many calls wait on both sides when the channel is created.
func (h *history) drawChannelCrowd() (out []machine.Command) {
	on := core.Object{Kind: core.Channel, Name: "crowd"}
	capacity := int64(h.intn(2) * h.intn(3))
	for range 2 + h.intn(5) {
		c := h.clients[h.intn(len(h.clients))]
		f := &machine.Frame{Session: c.id, Epoch: c.epoch}
		for range 1 + h.intn(3) {
			c.last++
			f.Ops = append(f.Ops, machine.Op{Seq: c.last, Type: machine.OpWait, Wait: h.drawCrowdWait(on)})
		}
		out = append(out, f)
	}
	for _, x := range out {
		ops := x.(*machine.Frame).Ops
		if a := &ops[len(ops)-1].Wait.Arms[0]; a.On.Kind == core.Channel && h.intn(6) == 0 {
			a.Limit = capacity
		}
	}
	return out
}

// drawCrowdWait returns a wait for one channel, often a select that sends and receives.
func (h *history) drawCrowdWait(on core.Object) machine.Wait {
	w := machine.Wait{Commit: core.CommitAny, Priority: int32(h.intn(2) * (h.intn(3) - 1)), Try: h.intn(12) == 0}
	for range 1 + h.intn(2)*h.intn(3) {
		a := core.Arm{On: on, N: 1, Side: core.SideRecv, Limit: core.AnyCapacity}
		if h.intn(2) == 0 {
			a.Side, a.Value = core.SideSend, fmt.Sprint("v ", h.intn(1000))
		}
		if h.intn(8) == 0 {
			a = core.Arm{On: h.drawObject(core.Lock), N: 1}
		}
		w.Arms = append(w.Arms, a)
	}
	if h.intn(4) == 0 {
		w.TimeLimit = int64(h.intn(3000)) * ms
	}
	return w
}

// mustReachChannels is mustReach for channels.
var mustReachChannels = []string{
	"sent", "sent, waited", "sent, in a select", "received", "received, waited", "received, in a select",
	"delivered", "delivered, waited", "delivered, in a select", "delivered again", "received a returned element",
	"received by priority", "received after the close",
	"met", "met, waited", "met, in a select", "two selects met", "met a session's own", "met another arm than 0",
	"unary met a stream", "met a call of lower priority", "met a select of other kinds", "met a call that waits on both sides",
	"overtook the call that it met",
	"closed, side 1", "closed, side 1, waited", "closed, side 1, in a select",
	"closed, side 2", "closed, side 2, waited", "closed, side 2, in a select",
	"created while calls wait", "refused by a new channel", "refused by its own new channel", "created by a close", "closed", "closed twice",
	"close with other properties", "close of a missing channel", "another codec", "a delivery of a rendezvous refused", "an element too long",
	"a channel in a LockAll refused", "a channel's arm refused", "a channel vanished",
	"acknowledged", "acknowledged without a hold", "acknowledged another kind",
	"returned, ending 1", "returned, ending 2", "returned, ending 3", "returned, ending 4",
	"returned, ending 5", "returned, ending 7",
	"deletion of a channel that is waited for", "deletion of a channel with deliveries",
	"deleted a closed channel", "deleted a channel with elements",
	"unary received", "unary returned", "unary acknowledged", "unary closed",
	"an element for the successor", "an element again", "a delivery again", "data again",
	"change 8", "ending 8", "code 14", "described kind 8",
	"returned behind the others", "returned behind an element of lower priority",
	"no channel resized", "a rendezvous resized", "sent because of a resize",
	"a channel has more than its capacity",
}

func TestBatchesAgainstModel(t *testing.T) {
	seen, histories := map[string]int{}, *seeds/2
	missing := []string{
		"batch sent", "batch cut by a full channel", "batch cut by a rejection", "batch rejected", "batch met a receiver",
		"notified", "wanted at the grant", "notification refused",
	}
	if testing.Short() {
		histories, missing = 4, nil
	}
	for seed := uint64(0); seed < histories || seed < 3000 && len(missing) > 0; seed++ { // some states are rare
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, rand.New(rand.NewPCG(seed, 10)).IntN, seen)
			h.batches, h.focus = true, []focus{0, onQuotas, 0, onRetries, 0, onTimes, 0, onKeys}[seed%8]
			h.run(150)
		})
		missing = slices.DeleteFunc(missing, func(state string) bool { return seen[state] > 0 })
	}
	if len(missing) > 0 {
		t.Errorf("no history has reached these states: %q", missing)
	}
}

func (h *history) drawBatch() *machine.Batch {
	on := h.drawObject(core.Channel)
	b := &machine.Batch{Channel: on.Name, Priority: oneOf[int32](h, 0, 0, 1, -1), After: oneOf[int64](h, 0, 0, 0, 0, 500*ms)}
	b.Capacity, b.Codec = h.drawChannelProperties(on)
	for range h.intn(6) {
		b.Elements = append(b.Elements, fmt.Sprint("b ", h.intn(1000)))
	}
	if h.intn(10) == 0 {
		b.Elements = slices.Insert(b.Elements, h.intn(len(b.Elements)+1), strings.Repeat("v", 65537))
	}
	return b
}
