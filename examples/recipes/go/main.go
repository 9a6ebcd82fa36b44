package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"coordd.dev/client"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Without a deadline, TryLockContext would give a slow node only one second.
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	c, err := client.Dial(ctx, "", client.WithName("recipe"))
	if err != nil {
		return err
	}
	defer c.Close()
	var name, argument string
	if len(args) > 0 {
		name = args[0]
	}
	if len(args) > 1 {
		argument = args[1]
	}
	recipes := map[string]func() error{
		"run-under-lock": func() error { return runUnderLock(ctx, c) },
		"skip-if-busy":   func() error { return skipIfBusy(ctx, c) },
		"wait-with-timeout": func() error {
			timeout, err := time.ParseDuration(argument + "s")
			if err != nil {
				return fmt.Errorf("read the timeout in seconds: %w", err)
			}
			return waitWithTimeout(ctx, c, timeout)
		},
		"fenced-write":  func() error { return fencedWrite(ctx, c, argument) },
		"read-catalog":  func() error { return readCatalog(ctx, c) },
		"write-catalog": func() error { return writeCatalog(ctx, c) },
		"stop-on-loss":  func() error { return stopOnLoss(ctx, c) },
		"use-slot":      func() error { return useSlot(ctx, c) },
		"lead":          func() error { return lead(ctx, c, argument) },
		"find-leader":   func() error { return findLeader(ctx, c) },
		"submit-job":    func() error { return submitJob(ctx, c, argument) },
		"process-jobs":  func() error { return processJobs(ctx, c) },
		"limit-rate":    func() error { return limitRate(ctx, c, args[1:]) },
		"lock-tree": func() error {
			return lockTree(ctx, c, argument, func(ctx context.Context, _ client.Token) error { return work(ctx, "change "+argument) })
		},
		"use-device": func() error {
			return useDevice(ctx, c, args[1:], func(ctx context.Context, device string, _ client.Token) error { return work(ctx, "test on "+device) })
		},
		"run-in-group": func() error {
			if len(args) < 3 {
				return errors.New("usage: run-in-group GROUP MY-TASK OTHER-TASKS")
			}
			return runInGroup(ctx, c, argument, args[2:], args[2], func(ctx context.Context, _ client.Token) error { return work(ctx, "import "+args[2]) })
		},
	}
	if recipes[name] == nil {
		return fmt.Errorf("name one of the recipes %v", slices.Sorted(maps.Keys(recipes)))
	}
	// Work that stops after a loss also returns context.Canceled, but that is a failure.
	if err := recipes[name](); !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrLost) {
		return err
	}
	return nil
}

var answers = bufio.NewScanner(os.Stdin) //nolint:gochecknoglobals // a process has one input

// work simulates a real program's work. See the package documentation.
func work(ctx context.Context, task string) error {
	fmt.Println(task)
	answer := make(chan string, 1)
	go func() { // runs until a line is read or the process exits
		answers.Scan()
		answer <- answers.Text()
	}()
	select {
	case text := <-answer:
		if text != "" {
			return errors.New(text)
		}
	case <-ctx.Done():
	}
	return ctx.Err()
}
