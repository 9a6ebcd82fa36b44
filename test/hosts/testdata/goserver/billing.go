package main

// This file has the work that the sample protects. It has no lock of its own, and writes what it does into the test's
// journal. The test makes requests long by creating the files that ../../outage_linux_test.go describes.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"coordd.dev/client"
)

const pageTime = 100 * time.Millisecond

var running *client.Hold // or nil

// nextNumber counts so slowly that two callers without a lock get the same number. It ignores its context, which must
// not end the process.
func nextNumber(context.Context, client.Token) (int, error) {
	if running != nil && running.Err() != nil {
		return 0, running.Err()
	}
	if os.Rename("stall", "stalled") == nil {
		for exists("stalled") {
			time.Sleep(pageTime)
		}
		return 0, errors.New("a later holder has written")
	}
	text, err := os.ReadFile("counter")
	if err != nil {
		return 0, err
	}
	number, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return 0, err
	}
	number++
	time.Sleep(rand.N(500 * time.Millisecond))
	record("number", number)
	return number, os.WriteFile("counter", []byte(strconv.Itoa(number)), 0o600)
}

// printInvoice uses a slot for 1.5 s on average, which sets the pace of the test.
func printInvoice(ctx context.Context, _, slot int) error {
	record("begin", slot)
	defer record("end", slot)
	for pages, endless := 1+rand.N(30), exists("endless"); (pages > 0 || endless) && ctx.Err() == nil; pages-- {
		time.Sleep(pageTime)
	}
	return ctx.Err()
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func record(event string, value int) {
	journal, err := os.OpenFile("journal", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	defer journal.Close()
	if _, err := fmt.Fprintln(journal, event, value); err != nil {
		log.Fatal(err)
	}
}
