package load

import (
	"testing"

	"coordd.dev/test/jepsen-lite/history"
)

func TestChannelHistories(t *testing.T) {
	for _, c := range []struct {
		name   string
		series channelSeries
		cases  []historyCase
	}{
		{"buffered", channelSeries{name: "q", capacity: 2}, []historyCase{
			{"elements arrive in the order in which they were sent", "a send 1-2; b send 3-4; c recv 5-6 value=a; d recv 7-8 value=b", ""},
			{"two sends at the same time may have any order", "a send 1-4; b send 2-3; c recv 5-6 value=a; d recv 7-8 value=b", ""},
			{"two receives at the same time may have any order", "a send 1-2; b send 3-4; c recv 5-8 value=b; d recv 6-7 value=a", ""},
			{"a receive may return before the send", "a send 1-9; b recv 2-3 value=a", ""},
			{"elements arrive in the wrong order", "a send 1-2; b send 3-4; c recv 5-6 value=b; d recv 7-8 value=a", "linearizable, order"},
			{"the higher priority arrives first", "a send 1-2; b send 3-4 n=1; c recv 5-6 value=b; d recv 7-8 value=a", ""},
			{"the lower priority arrives first",
				"a send 1-2; b send 3-4 n=1; c recv 5-6 value=a; d recv 7-8 value=b", "linearizable, order"},
			{"an element arrives twice", "a send 1-2; c recv 5-6 value=a; d recv 7-8 value=a", "exactly once"},
			{"a client receives an element that nobody sent", "c recv 5-6 value=a", "exactly once"},
			{"an element arrives before it was sent", "a send 5-6; c recv 1-2 value=a", "exactly once, linearizable"},
			{"a send fails, but the element arrives", "a send 1-2 fail; c recv 5-6 value=a", "exactly once"},
			{"a try to send fails, but the element arrives", "a trysend 1-2 busy; c recv 5-6 value=a", "exactly once, linearizable"},
			{"an element gets lost, and the channel is empty", "a send 1-2; b tryrecv 3-4 busy", "exactly once, linearizable"},
			{"an element gets lost, and nobody looks", "a send 1-2", "exactly once"},
			{"a killed client may have received the element", "a send 1-2; b recv 1-; c tryrecv 5-6 busy", ""},
			{"one killed client does not explain two missing elements",
				"a send 1-2; b recv 1-2 info; d send 3-4; c tryrecv 5-6 busy", "exactly once"},
			{"a client is killed while it sends, and the element arrives", "a send 1-; b recv 3-4 value=a", ""},
			{"a send has an unknown outcome, and the element does not arrive", "a send 1-2 info; b tryrecv 3-4 busy", ""},
			{"a send with an unknown outcome takes effect later, when there is room",
				"a send 1-2; b send 3-4; c send 5-6 info; d recv 7-8 value=a; e recv 9-10 value=b; f recv 11-12 value=c", ""},
			{"a close with an unknown outcome takes effect later", "z close 1-2 info; b tryrecv 3-4 busy; c recv 7-8 closed", ""},
			{"a channel is reported as empty although it has an element",
				"a send 1-2; b tryrecv 3-4 busy; c recv 5-6 value=a", "empty channels, linearizable"},
			{"a channel has more elements than its capacity",
				"a send 1-2; b send 3-4; c send 5-6; d recv 7-8 value=a; e recv 7-8 value=b; " +
					"f recv 7-8 value=c", "capacity, linearizable"},
			{"a full channel refuses an element",
				"a send 1-2; b send 3-4; c trysend 5-6 busy; d recv 7-8 value=a; e recv 9-10 value=b", ""},
			{"a channel refuses an element although it is not full", "a send 1-2; c trysend 5-6 busy; d recv 7-8 value=a", "linearizable"},
			{"a channel may be full because of a killed client",
				"a send 1-2; b send 1-; r recv 1-; c trysend 5-6 busy; d recv 7-8 value=a", ""},
			{"a closed channel returns its last element and is then reported as closed",
				"a send 1-2; z close 3-4; b recv 5-6 value=a; c recv 7-8 closed; d send 7-8 closed", ""},
			{"a channel is closed while clients use it", "z close 1-9; a send 2-3; b recv 4-5 value=a; c recv 7-8 closed", ""},
			{"a channel is reported as closed, but nobody closed it", "c recv 7-8 closed", "closed channels, linearizable"},
			{"a channel is closed by a client that is killed", "z close 1-; c recv 7-8 closed", ""},
			{"a channel is reported as closed before the close", "c send 1-2 closed; z close 3-4", "closed channels, linearizable"},
			{"a channel is closed twice", "z close 1-2; y close 3-4", "closed channels"},
			{"the second close reports that the channel is closed", "z close 1-2; y close 3-4 closed", ""},
			{"an element is sent after the close", "z close 1-2; a send 3-4; b recv 5-6 value=a", "closed channels, linearizable"},
			{"an element is sent after the close by a client that is killed",
				"z close 1-2; a send 3-; b recv 5-6 value=a", "closed channels, linearizable"},
			{"an element arrives after the channel was reported as closed and empty",
				"a send 1-9; z close 3-4; c recv 5-6 closed; b recv 7-8 value=a", "empty channels, linearizable"},
		}},
		{"unbuffered", channelSeries{name: "q"}, []historyCase{
			{"a receiver takes the element while the sender waits", "a send 1-4; b recv 2-3 value=a", ""},
			{"a send does not wait for a receiver", "a send 1-2; b recv 3-4 value=a", "capacity"},
		}},
		{"with acknowledgement", channelSeries{name: "q", capacity: 2, ack: true}, []historyCase{
			{"an element is acknowledged", "a send 1-2; b recvack 3-4 value=a n=1 token=1; c ack 5-6 of=b", ""},
			{"an element is never acknowledged", "a send 1-2; b recvack 3-4 value=a n=1 token=1", "exactly once"},
			{"a client is killed while it acknowledges an element", "a send 1-2; b recvack 3-4 value=a n=1 token=1; c ack 5- of=b", ""},
			{"an acknowledgement comes too late", "a send 1-2; b recvack 3-4 value=a n=1 token=1; c ack 5-6 fail of=b", "exactly once"},
			{"an element is delivered to a killed client and never again", "a send 1-2; b recvack 3-", "exactly once"},
			{"an element is returned and delivered again",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; c nack 5-6 of=b; d recvack 7-8 value=a n=2 token=2; e ack 9-10 of=d", ""},
			{"an element is delivered again after the acknowledgement",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; c ack 5-6 of=b; d recvack 7-8 value=a n=2 token=2; " +
					"e ack 9-10 of=d", "deliveries"},
			{"two clients have an element at the same time",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; c nack 9-10 of=b sure=9; d recvack 5-6 value=a n=2 token=2; " +
					"e ack 11-12 of=d", "deliveries"},
			{"an element is delivered again because its client lost the session",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; c ack 9-10 fail of=b sure=5; d recvack 6-7 value=a n=2 token=2; " +
					"e ack 11-12 of=d", ""},
			{"the second delivery has a lower token",
				"a send 1-2; b recvack 3-4 value=a n=1 token=5; c nack 5-6 of=b; d recvack 7-8 value=a n=2 token=2; " +
					"e ack 9-10 of=d", "deliveries"},
			{"two deliveries have the same attempt number",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; c nack 5-6 of=b; d recvack 7-8 value=a n=1 token=2; " +
					"e ack 9-10 of=d", "deliveries"},
			{"the delivery to an unresponsive client is not an attempt",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1 overdue; c ack 5-6 fail of=b; d recvack 7-8 value=a n=1 token=2; " +
					"e ack 9-10 of=d", ""},
			{"a returned element is not the next one that is delivered",
				"a send 1-2; z send 3-4; b recvack 5-6 value=a n=1 token=1; c nack 7-8 of=b; y recvack 9-10 value=z n=1 token=2; " +
					"d recvack 11-12 value=a n=2 token=3; e ack 13-14 of=d; x ack 13-14 of=y", "order"},
			{"a receive that was given up still holds the element ahead",
				"w recvack 1-2 fail session=s; a send 3-4; z send 5-6; y recvack 7-8 value=z n=1 token=2; " +
					"b recvack 9-10 value=a n=1 token=3 session=s; c ack 11-12 of=b; x ack 11-12 of=y", ""},
			{"a receive that was given up is over once its session has done something else",
				"w recvack 1-2 fail session=s; a send 3-4 session=s; z send 5-6; y recvack 7-8 value=z n=1 token=2; " +
					"b recvack 9-10 value=a n=1 token=3; c ack 11-12 of=b; x ack 11-12 of=y", "order"},
			{"an element that was returned twice stands behind others",
				"a send 1-2; z send 3-4; b recvack 5-6 value=a n=1 token=1; c nack 7-8 of=b; d recvack 9-10 value=a n=2 token=2; " +
					"e nack 11-12 of=d; y recvack 13-14 value=z n=1 token=3; f recvack 15-16 value=a n=3 token=4; g ack 17-18 of=f; " +
					"x ack 17-18 of=y", ""},
			{"an element with another delivery in between stands behind others",
				"a send 1-2; z send 3-4; b recvack 5-6 value=a n=1 token=1; c nack 7-8 of=b; y recvack 9-10 value=z n=1 token=2; " +
					"d recvack 11-12 value=a n=3 token=3; e ack 13-14 of=d; x ack 13-14 of=y", ""},
			{"an element that is not acknowledged yet needs its place",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; y send 1-2; z send 5-6; c ack 7-8 of=b; " +
					"d recvack 9-10 value=y n=1 token=2; e recvack 9-10 value=z n=1 token=3; f ack 11-12 of=d; " +
					"g ack 11-12 of=e", "capacity"},
			{"a channel is reported as empty although an element may return",
				"a send 1-2; b recvack 3-4 value=a n=1 token=1; l len 5-6 n=0; c ack 7-8 of=b", "empty channels"},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			check := func(ops []*history.Op) []Verdict { return checkChannels([]channelSeries{c.series}, ops) }
			checkHistories(t, "q/0", check, c.cases)
		})
	}
}
