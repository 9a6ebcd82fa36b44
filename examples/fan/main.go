// Fan distributes work to several processes, collects their results with Select, and restores the
// original order.
//
//	go run ./examples/fan
//
// Three workers run at different speeds and send results on separate channels, so results arrive out
// of order. The program buffers each result until all earlier results have arrived. A slow worker
// could make this buffer grow indefinitely, so the program dispatches work within a sliding window of
// 8 items.
//
// The code to copy is in fan.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

const (
	count  = 12
	window = 8 // numbers without a result
)

func main() {
	os.Exit(demo.Run(demo.Program{
		Name:     "fan",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"worker": workerRole},
		Cleanup:  []client.Ref{{Kind: client.KindChan, Name: "work"}},
	}))
}

// workerRole runs a worker. Its argument is the time that it needs for a number.
func workerRole(ctx context.Context, p demo.Env) error {
	if len(p.Args) != 1 {
		return errors.New("how slow?")
	}
	slow, err := time.ParseDuration(p.Args[0])
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, "", client.WithName(p.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	return work(ctx, c, p, func(ctx context.Context, n int) (string, error) {
		if err := demo.Work(ctx, slow); err != nil {
			return "", err
		}
		p.Say("did %d", n)
		return strconv.Itoa(n * n), nil
	})
}

func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	var names []string
	var workers []*demo.Process
	for i, slow := range []string{"100ms", "250ms", "600ms"} {
		name := fmt.Sprint("w", i+1)
		w, err := s.Start(ctx, "worker", name, slow)
		if err != nil {
			return err
		}
		names, workers = append(names, name), append(workers, w)
	}
	err = fan(ctx, c, s.Env, names, count, func(r result) {
		s.Say("%d squared is %s, says %s", r.N, r.Text, r.By)
	})
	for _, w := range workers {
		if err != nil {
			break
		}
		err = w.Wait()
	}
	return err
}
