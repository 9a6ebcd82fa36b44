package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

const (
	sendLines     = 100_000
	sendCapacity  = 65_536    // the maximum
	lineFormat    = "%063d\n" // long enough that coordctl reads only a small part of the input ahead
	sendReceivers = 512       // goroutines of the Go receiver

	goReceiver  = "Go"
	ctlReceiver = "coordctl recv"
)

// A sendResult is one run of coordctl send --lines on a new cluster. Times include starting coordctl.
type sendResult struct {
	Build      string        `json:"build"`
	Receiver   string        `json:"receiver"`
	Lines      int           `json:"lines"`
	KillLeader bool          `json:"kill_leader"`
	Sent       time.Duration `json:"sent_ns"`
	Received   time.Duration `json:"received_ns"`
	PeakMemory int64         `json:"sender_peak_bytes"`
}

func (b *bench) measureSend(ctx context.Context) error {
	t := table{texts: 3}
	t.add("build", "receiver", "leader killed", "lines", "send, ms", "sent/s", "receive, ms", "received/s", "sender's peak RSS, MiB")
	defer t.print(b.text)
	runs := []sendResult{
		{Receiver: ctlReceiver, Lines: b.sendSample},
		{Receiver: goReceiver, Lines: sendLines},
		{Receiver: goReceiver, Lines: sendLines, KillLeader: true},
		{Receiver: goReceiver, Lines: 10 * sendLines},
	}
	for _, build := range b.builds {
		for _, r := range runs {
			if r.Build = build.name; !b.only.MatchString(r.Build + ", " + r.Receiver) {
				continue
			}
			b.progress("%s: sending %d lines to %s", r.Build, r.Lines, r.Receiver)
			dir, err := b.newDir("send")
			if err != nil {
				return err
			}
			if err := errors.Join(r.measure(ctx, build, dir), os.RemoveAll(dir)); err != nil {
				return err
			}
			b.report.Send = append(b.report.Send, r)
			n := float64(r.Lines)
			t.add(r.Build, r.Receiver, strconv.FormatBool(r.KillLeader), formatCount(n), formatMilliseconds(r.Sent), formatCount(n/r.Sent.Seconds()),
				formatMilliseconds(r.Received), formatCount(n/r.Received.Seconds()), fmt.Sprint(r.PeakMemory>>20))
		}
	}
	return nil
}

func (r *sendResult) measure(ctx context.Context, build build, dir string) (err error) {
	d, err := daemons.Start(ctx, build.coordd, dir, nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Stop()) }()
	c, err := client.Dial(ctx, d.Target(), client.WithTTL(time.Minute))
	if err != nil {
		return err
	}
	defer c.Close()
	jobs := client.NewChan[[]byte](c, "jobs", sendCapacity, client.WithCodec(client.Raw()))
	args := func(verb, mode string) []string {
		return []string{verb, mode, "--endpoints", d.Target(), "--capacity", strconv.Itoa(sendCapacity), "jobs"}
	}
	g, ctx := errgroup.WithContext(ctx)
	began := time.Now()
	g.Go(func() error {
		sender := &daemons.Process{Name: "coordctl send", Binary: build.coordctl, Args: args("send", "--lines"), LogFile: filepath.Join(dir, "send.log")}
		if err := r.send(ctx, d, sender); err != nil {
			return err
		}
		r.Sent = time.Since(began)
		return jobs.CloseContext(ctx)
	})
	g.Go(func() error {
		defer func() { r.Received = time.Since(began) }()
		if r.Receiver == goReceiver {
			return receiveConcurrently(ctx, jobs, r.Lines)
		}
		return receivePrinted(exec.CommandContext(ctx, build.coordctl, args("recv", "--follow")...), r.Lines)
	})
	return g.Wait()
}

// send starts the sender, pipes the lines into it, and waits for it to exit.
func (r *sendResult) send(ctx context.Context, d *daemons.Cluster, sender *daemons.Process) error {
	leader, err := d.Leader(ctx)
	if err != nil {
		return err
	}
	var stdin io.WriteCloser
	sender.Launch = func(cmd *exec.Cmd) (err error) {
		cmd.Stderr = os.Stderr
		if stdin, err = cmd.StdinPipe(); err != nil {
			return err
		}
		return cmd.Start()
	}
	if err := sender.Start(); err != nil {
		return err
	}
	kill := func() { _ = sender.Kill() } // it has normally exited
	defer kill()
	defer context.AfterFunc(ctx, kill)()
	w := bufio.NewWriter(stdin)
	for i := range r.Lines {
		if r.KillLeader && i == r.Lines/2 {
			if err := leader.Kill(); err != nil {
				return err
			}
		}
		fmt.Fprintf(w, lineFormat, i)
	}
	usage, _ := sender.Usage() // zero without /proc
	r.PeakMemory = usage.PeakMemory
	if err := errors.Join(w.Flush(), stdin.Close()); err != nil {
		return fmt.Errorf("write to %s: %w", sender.Name, err)
	}
	code, err := sender.AwaitExit(ctx)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s exited with code %d", sender.Name, code)
	}
	return err
}

// receiveConcurrently drains the channel and checks that each line arrived once and in order. The
// fencing tokens reveal the order in which the cluster delivered the lines.
func receiveConcurrently(ctx context.Context, jobs *client.Chan[[]byte], lines int) error {
	tokens := make([]atomic.Uint64, lines)
	g, ctx := errgroup.WithContext(ctx)
	for range sendReceivers {
		g.Go(func() error {
			for next := jobs.OnRecvAck(); ; {
				if _, err := client.Select(ctx, next); err != nil || next.Delivery == nil {
					return err
				}
				job := next.Delivery
				if i, err := strconv.Atoi(string(job.Value)); err != nil || i >= lines || tokens[i].Swap(uint64(job.Token())) != 0 {
					return fmt.Errorf("line %q arrived twice or was never sent", job.Value)
				}
				if err := job.Ack(ctx); err != nil {
					return err
				}
			}
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	var last uint64
	for i := range tokens {
		if tokens[i].Load() <= last {
			return fmt.Errorf("line %d is missing or out of order", i+1)
		}
		last = tokens[i].Load()
	}
	return nil
}

// receivePrinted runs a receiver and checks that it prints each line once and in order.
func receivePrinted(receiver *exec.Cmd, lines int) error {
	receiver.Stderr = os.Stderr
	got, err := receiver.Output()
	if err != nil {
		return fmt.Errorf("run %s: %w", ctlReceiver, err)
	}
	var want strings.Builder
	for i := range lines {
		fmt.Fprintf(&want, lineFormat, i)
	}
	if string(got) != want.String() {
		return fmt.Errorf("the output of %s differs from the input", ctlReceiver)
	}
	return nil
}
