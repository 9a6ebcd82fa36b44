package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"coordd.dev/test/bench/workload"
)

// commandDriver returns the runner for coordctl or its counterpart. Times include starting the program. For
// JetStream, whose command line tool is a separate project, the Go client stands in.
func (s *services) commandDriver(ctx context.Context, v *service) (runner, error) {
	if v.name == jetStreamSystem {
		run, err := s.driver(ctx, v, viaGo)
		return func(ctx context.Context, r workload.Request) (workload.Result, time.Duration, error) {
			if r.Workload == "recv" { // like coordctl, it may lose at most one element
				r.Workload = "deliveries"
			}
			return run(ctx, r)
		}, err
	}
	return func(ctx context.Context, r workload.Request) (workload.Result, time.Duration, error) {
		c := &commandRun{bench: s.bench, Request: r, service: v}
		err := c.run(ctx)
		return workload.Result{Elapsed: c.elapsed}, c.cpu, err
	}, nil
}

// A commandRun is one turn of a command line client.
type commandRun struct {
	*bench
	workload.Request
	service      *service
	elapsed, cpu time.Duration
}

func (c *commandRun) run(ctx context.Context) error {
	channel := []string{"--capacity", strconv.Itoa(workload.Capacity), "--codec", "json", c.Name}
	switch c.Workload {
	case "bulk":
		_, err := c.ctl(ctx, c.lines(), slices.Concat([]string{"send", "--lines"}, channel)...)
		return err
	case "recv":
		return c.receive(ctx, slices.Concat([]string{"recv", "--follow"}, channel))
	case "work":
		return c.receive(ctx, slices.Concat([]string{"recv", "--ack", "--follow"}, channel, []string{"--", "printenv", "COORD_ELEMENT"}))
	case "list":
		return c.list(ctx)
	case "backup":
		return c.backUp(ctx)
	case "restart":
		return c.restart(ctx)
	case "restore":
		return c.restore(ctx)
	}
	args := c.arguments()
	if args == nil {
		return errors.ErrUnsupported
	}
	for range c.Count {
		if _, err := c.ctl(ctx, nil, args...); err != nil {
			return err
		}
	}
	return nil
}

// arguments returns the command line of one operation.
func (c *commandRun) arguments() []string {
	name, value := c.Name, strconv.Quote(workload.Element(0, c.Size))
	if c.service.name == etcdSystem {
		return map[string][]string{
			"map-get": {"get", name},
			"map-put": {"put", name, value},
			"lock":    {"lock", name, "--", "true"},
		}[c.Workload]
	}
	return map[string][]string{
		"map-get":   {"map", "get", name, "0"},
		"map-put":   {"map", "put", name, "0", value},
		"lock":      {"lock", name, "--", "true"},
		"semaphore": {"sem", "--limit", "1", name, "--", "true"},
		"limiter":   {"limit", "--rate", "1000000/s", "--burst", "1000000", name},
		"waitgroup": {"waitgroup", "run", name, "--", "true"},
		"once":      {"once", name, "--", "true"},
		"election":  {"elect", name, "--", "true"},
	}[c.Workload]
}

// lines returns the request's elements in JSON, one per line.
func (c *commandRun) lines() (text []byte) {
	for i := range c.Count {
		text = fmt.Appendf(text, "\"%s\"\n", workload.Element(i, c.Size))
	}
	return text
}

// receive runs a command that must print each element once and in order.
func (c *commandRun) receive(ctx context.Context, args []string) error {
	out, err := c.ctl(ctx, nil, args...)
	if err == nil && !bytes.Equal(out, c.lines()) {
		return errors.New("the output of coordctl recv differs from the elements")
	}
	return err
}

// ctl runs coordctl or etcdctl, and adds its times to the turn's.
func (c *commandRun) ctl(ctx context.Context, input []byte, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.service.build.coordctl, slices.Concat([]string{"--endpoints", c.service.address}, args)...)
	if c.service.name == etcdSystem {
		cmd = exec.CommandContext(ctx, c.etcdctl, slices.Concat([]string{"--endpoints", c.service.address, "--command-timeout", turnTimeout.String()}, args)...)
	}
	var out, messages bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &out, &messages
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("run %s %s: %w\n%s", cmd.Path, args[0], err, &messages)
	}
	c.elapsed += time.Since(began)
	c.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return out.Bytes(), nil
}
