// Command holder is the holder for the Go client. ../../doc.go describes the protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"time"

	"coordd.dev/client"
)

// A command is a line of the input. Durations are in seconds.
type command struct {
	Do, ID, Way, Listen string
	TTL, Cleanup        float64
	LockDelay           float64 `json:"lock_delay"`
	OnLost              bool    `json:"on_lost"`
	Delegation          bool
}

type holder struct {
	client *client.Client
	stop   context.CancelFunc
	finish chan struct{}
	lost   sync.Map // the context.CancelFunc that WithOnLost calls, by the name of the object
}

func main() {
	ctx, stop := context.WithCancel(context.Background())
	h := &holder{stop: stop, finish: make(chan struct{})}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c command
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		go func() {
			if err := h.run(ctx, c); err != nil {
				write(c.ID, "error", err.Error())
			} else {
				write(c.ID, "ok", "")
			}
		}()
	}
}

func write(id, result, message string) {
	line, _ := json.Marshal(map[string]string{"id": id, "result": result, "message": message}) // strings always encode
	fmt.Printf("%s\n", line)
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (h *holder) run(ctx context.Context, c command) error {
	switch c.Do {
	case "client":
		return h.dial(ctx, c)
	case "work":
		return h.work(ctx, c)
	case "finish":
		close(h.finish)
	case "stop":
		h.stop()
	case "shutdown":
		ctx, cancel := context.WithTimeout(ctx, 0)
		defer cancel()
		return h.client.Shutdown(ctx)
	case "close":
		return h.client.Close()
	}
	return nil
}

func (h *holder) dial(ctx context.Context, c command) (err error) {
	relay := os.Getenv("COORD_ENDPOINTS")
	viaRelay := func(ctx context.Context, _ string) (net.Conn, error) { // the client also learns the node's own address
		return new(net.Dialer).DialContext(ctx, "tcp", relay)
	}
	options := []client.Option{client.WithTTL(seconds(c.TTL)), client.WithDialer(viaRelay)}
	if c.Delegation {
		options = append(options, client.WithDelegation())
	}
	if c.OnLost {
		options = append(options, client.WithOnLost(func(lost *client.LostError) {
			if cancel, ok := h.lost.Load(lost.Name); ok {
				cancel.(context.CancelFunc)()
			}
		}))
	}
	h.client, err = client.Dial(ctx, relay, options...)
	return err
}

func (h *holder) work(ctx context.Context, c command) (err error) {
	lost, cancel := context.WithCancel(context.Background())
	defer cancel()
	h.lost.Store(c.ID, cancel)
	w := work{client: h.client, name: c.ID, run: func(ctx context.Context) {
		write(c.ID, "held", "")
		if c.Listen == "on_lost" {
			ctx = lost
		}
		if c.Listen != "" {
			<-ctx.Done()
			write(c.ID, "told", "")
		}
		if c.Cleanup > 0 {
			time.Sleep(seconds(c.Cleanup))
		} else {
			<-h.finish
		}
	}}
	if c.LockDelay > 0 {
		w.options = append(w.options, client.WithLockDelay(seconds(c.LockDelay)))
	}
	defer func() {
		if p := recover(); p != nil { // Unlock panics after a loss
			err = fmt.Errorf("%v", p)
		}
	}()
	return w.ways(ctx)[c.Way]()
}
