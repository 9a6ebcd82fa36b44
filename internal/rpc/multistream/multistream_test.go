package multistream_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/multistream"
	"coordd.dev/internal/testenv"
)

// connect connects two links until the test ends, and returns the one that opens the streams. serve gets each
// stream at the other end. sent is called with each message in both directions.
func connect(t *testing.T, serve func(*multistream.Stream), sent func([]*coordv1.StreamPart)) *multistream.Link {
	near, far := multistream.New(), multistream.New()
	var running sync.WaitGroup
	pipe := func(from, to *multistream.Link, accept func(*multistream.Stream)) {
		running.Go(func() {
			err := from.Write(func(parts []*coordv1.StreamPart) error {
				if sent != nil {
					sent(parts)
				}
				to.Deliver(parts, accept)
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	pipe(near, far, func(s *multistream.Stream) { running.Go(func() { serve(s) }) })
	pipe(far, near, nil)
	t.Cleanup(func() {
		near.Close(nil)
		far.Close(nil)
		running.Wait()
	})
	return near
}

func request(size int) []byte { return bytes.Repeat([]byte("x"), size) }

func answer(request []byte) []byte { return []byte(strconv.Itoa(len(request))) }

// echo sends back the number of bytes of each message, until the stream ends.
func echo(s *multistream.Stream) {
	for {
		p, err := s.Recv(context.Background())
		if err != nil {
			s.Close(nil)
			return
		}
		if err := s.Send(context.Background(), answer(p)); err != nil {
			return
		}
	}
}

// echoWith is echo with the goroutines of the Link.
func echoWith(s *multistream.Stream) {
	var mu sync.Mutex
	var answers [][]byte
	var sender sync.WaitGroup
	sender.Go(func() {
		_ = s.SendWith(func() bool {
			mu.Lock()
			defer mu.Unlock()
			for _, a := range answers {
				_ = s.Send(context.Background(), a)
			}
			answers = nil
			return true
		})
	})
	_ = s.ReceiveWith(func() bool {
		p, err := s.Recv(context.Background())
		if err != nil {
			return false
		}
		mu.Lock()
		answers = append(answers, answer(p))
		mu.Unlock()
		s.Wake()
		return true
	})
	s.Close(nil)
	sender.Wait()
}

// Each stream gets its own messages, in order.
func TestStreamsKeepApart(t *testing.T) {
	t.Run("goroutines of the streams", func(t *testing.T) { testStreamsKeepApart(t, echo) })
	t.Run("goroutines of the link", func(t *testing.T) { testStreamsKeepApart(t, echoWith) })
}

func testStreamsKeepApart(t *testing.T, serve func(*multistream.Stream)) {
	link := connect(t, serve, nil)
	var all sync.WaitGroup
	for i := range 50 {
		s, err := link.Open()
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			for k := range 100 {
				size := 100*i + k + 1
				if err := s.Send(t.Context(), request(size)); err != nil {
					t.Error(err)
				}
				p, err := s.Recv(t.Context())
				if string(p) != strconv.Itoa(size) || err != nil {
					t.Errorf("stream %d, message %d: %q, %v", i, k, p, err)
				}
			}
			s.Close(nil)
		})
	}
	all.Wait()
	if n := link.NumStreams(); n != 0 {
		t.Errorf("%d streams are left", n)
	}
}

// A stream that is not read stops its sender, and no other stream.
func TestSlowStreamStopsOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		link := connect(t, func(s *multistream.Stream) {
			if started.Add(1) == 1 {
				time.Sleep(time.Hour)
			}
			echo(s)
		}, nil)
		slow, err := link.Open()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		sent := 0
		for slow.Send(ctx, request(64<<10)) == nil {
			sent += 64 << 10
		}
		if sent < 1<<20 || sent > 1<<20+64<<10 {
			t.Errorf("the sender could send %d bytes that nobody reads", sent)
		}
		other, err := link.Open()
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		for range 100 { // more than a window in all
			if err := other.Send(t.Context(), request(64<<10)); err != nil {
				t.Fatal(err)
			}
			if _, err := other.Recv(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if d := time.Since(start); d != 0 {
			t.Errorf("the other stream had to wait for %v", d)
		}
		for range sent / (64 << 10) {
			if _, err := slow.Recv(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		slow.Close(nil)
		other.Close(nil)
	})
}

// The function of SendWith is not asked for more than the other end has room for, and other streams go on.
func TestSendWithStopsIfNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 64 << 10
		var sent atomic.Int64
		link := connect(t, func(s *multistream.Stream) {
			if first, err := s.Recv(t.Context()); err != nil || len(first) > 1 {
				_ = s.Send(t.Context(), first)
				s.Close(nil)
				return
			}
			_ = s.SendWith(func() bool {
				if err := s.Send(t.Context(), request(size)); err == nil {
					sent.Add(size)
				}
				s.Wake()
				return true
			})
		}, nil)
		slow, err := link.Open()
		if err != nil {
			t.Fatal(err)
		}
		if err := slow.Send(t.Context(), request(1)); err != nil {
			t.Fatal(err)
		}
		for range 40 {
			synctest.Wait()
			if n := sent.Load(); n < 3<<18 || n > 1<<20+size { // room is reported a quarter of the window at a time
				t.Fatalf("%d bytes were sent that nobody has read", n)
			}
			other, err := link.Open()
			if err != nil {
				t.Fatal(err)
			}
			if err := other.Send(t.Context(), request(2)); err != nil {
				t.Fatal(err)
			}
			if _, err := other.Recv(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := slow.Recv(t.Context()); err != nil {
				t.Fatal(err)
			}
			sent.Add(-size)
		}
		slow.Close(nil)
	})
}

// When the function of ReceiveWith stops, the message is left for Recv, and a further ReceiveWith goes on.
func TestReceiveWithStops(t *testing.T) {
	const messages = 100
	got := make(chan int, messages)
	link := connect(t, func(s *multistream.Stream) {
		take := func() {
			if p, err := s.Recv(t.Context()); err == nil {
				got <- len(p)
			}
		}
		for err := error(nil); err == nil; take() {
			n := 0
			err = s.ReceiveWith(func() bool {
				if n++; n > 3 {
					return false
				}
				take()
				return true
			})
		}
	}, nil)
	s, err := link.Open()
	if err != nil {
		t.Fatal(err)
	}
	for i := range messages {
		if err := s.Send(t.Context(), request(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range messages {
		if n := <-got; n != i+1 {
			t.Fatalf("message %d came instead of message %d", n, i)
		}
	}
	s.Close(nil)
}

// A stream ends if the other end sends far more than is read.
func TestWindowIsEnforced(t *testing.T) {
	link := multistream.New()
	var s *multistream.Stream
	for range 10 {
		link.Deliver([]*coordv1.StreamPart{{Stream: 1, Message: request(300 << 10)}}, func(accepted *multistream.Stream) { s = accepted })
	}
	held := 0
	for {
		if _, err := s.Recv(t.Context()); err != nil {
			break
		}
		held++
	}
	if held != 4 {
		t.Errorf("the stream took %d messages of 300 KiB", held)
	}
	link.Close(nil)
	err := link.Write(func(parts []*coordv1.StreamPart) error {
		if len(parts) != 1 || !parts[0].GetEnd() || !bytes.Contains(parts[0].GetError(), []byte("too many unread messages")) {
			t.Errorf("the other end is told %v", parts)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// Messages with several parts stay small. A large part is alone in its message.
func TestSizeOfMessages(t *testing.T) {
	var mu sync.Mutex
	largest, together := 0, 0
	link := connect(t, echo, func(parts []*coordv1.StreamPart) {
		size := proto.Size(&coordv1.AttachManyRequest{Parts: parts})
		mu.Lock()
		defer mu.Unlock()
		if together = max(together, len(parts)); len(parts) > 1 {
			largest = max(largest, size)
		}
	})
	var all sync.WaitGroup
	for i := range 40 {
		s, err := link.Open()
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			for k := range 20 {
				size := 1000
				if (i+k)%10 == 0 {
					size = 2 << 20
				}
				if err := s.Send(t.Context(), request(size)); err != nil {
					t.Error(err)
				}
				if _, err := s.Recv(t.Context()); err != nil {
					t.Error(err)
				}
			}
			s.Close(nil)
		})
	}
	all.Wait()
	mu.Lock() // the ends of the streams are still being sent
	defer mu.Unlock()
	if largest > 256<<10 || together < 2 {
		t.Errorf("up to %d parts share a message, and the largest such message has %d bytes", together, largest)
	}
}

// The error with which one end closes a stream reaches the other end, after the messages before it.
func TestErrorReachesOtherEnd(t *testing.T) {
	link := connect(t, func(s *multistream.Stream) {
		if _, err := s.Recv(t.Context()); err != nil {
			t.Error(err)
		}
		if err := s.Send(t.Context(), request(1)); err != nil {
			t.Error(err)
		}
		s.Close(status.Error(codes.ResourceExhausted, "too many"))
	}, nil)
	s, err := link.Open()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Send(t.Context(), request(1)); err != nil {
		t.Fatal(err)
	}
	if p, err := s.Recv(t.Context()); err != nil || len(p) != 1 {
		t.Errorf("got %q, %v", p, err)
	}
	if _, err := s.Recv(t.Context()); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "too many") {
		t.Errorf("the stream ends with %v", err)
	}
	s.Close(nil)
}

// Finish lets the present streams go on, and closes the link after the last one.
func TestFinish(t *testing.T) {
	link := connect(t, echo, nil)
	s, err := link.Open()
	if err != nil {
		t.Fatal(err)
	}
	link.Finish()
	if err := s.Send(t.Context(), request(1)); err != nil {
		t.Error(err)
	}
	if _, err := s.Recv(t.Context()); err != nil {
		t.Error(err)
	}
	s.Close(nil)
	if _, err := link.Open(); !errors.Is(err, multistream.ErrClosed) {
		t.Errorf("Open returns %v", err)
	}
}

// The end of the link ends all streams, and no further one can be opened.
func TestCloseEndsStreams(t *testing.T) {
	link, reason := multistream.New(), errors.New("reason")
	s, err := link.Open()
	if err != nil {
		t.Fatal(err)
	}
	link.Close(reason)
	link.Close(io.ErrUnexpectedEOF)
	if _, err := s.Recv(t.Context()); !errors.Is(err, reason) {
		t.Errorf("Recv returns %v", err)
	}
	if err := s.Send(t.Context(), request(1)); !errors.Is(err, reason) {
		t.Errorf("Send returns %v", err)
	}
	if _, err := link.Open(); !errors.Is(err, reason) {
		t.Errorf("Open returns %v", err)
	}
}

// Close waits until a stream that just begins is accepted, so that whoever serves the streams can wait for all
// of them afterwards.
func TestNoStreamBeginsAfterClose(t *testing.T) {
	testenv.System(t) // a goroutine that waits for a mutex would stop the time of a bubble
	link, accepting, closed := multistream.New(), make(chan struct{}), make(chan struct{})
	go func() {
		<-accepting
		link.Close(nil)
		close(closed)
	}()
	accepted := 0
	accept := func(*multistream.Stream) {
		if accepted++; accepted > 1 {
			return
		}
		close(accepting)
		select {
		case <-closed:
			t.Error("the link was closed meanwhile")
		case <-time.After(10 * time.Millisecond):
		}
	}
	link.Deliver([]*coordv1.StreamPart{{Stream: 1}}, accept)
	<-closed
	link.Deliver([]*coordv1.StreamPart{{Stream: 2}}, accept)
	if accepted != 1 {
		t.Errorf("%d streams were accepted", accepted)
	}
}

// If the connection takes nothing, many streams together queue little more than one.
func TestQueueHasLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, messages, size = 100, 10, 64 << 10
		connected := make(chan struct{})
		link := connect(t, echo, func([]*coordv1.StreamPart) { <-connected })
		var queued atomic.Int64
		var all sync.WaitGroup
		for range streams {
			s, err := link.Open()
			if err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				for range messages {
					if err := s.Send(t.Context(), request(size)); err != nil {
						t.Error(err)
					}
					queued.Add(size)
				}
				s.Close(nil)
			})
		}
		synctest.Wait()
		if n := queued.Load(); n > 8<<20 {
			t.Errorf("%d streams have queued %d bytes", streams, n)
		}
		close(connected)
		all.Wait()
	})
}
