package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
)

func runUnderLock(ctx context.Context, c *client.Client) error {
	return c.Mutex("report").Do(ctx, func(ctx context.Context, _ client.Token) error {
		return work(ctx, "write the report")
	})
}

func skipIfBusy(ctx context.Context, c *client.Client) error {
	hold, err := c.Mutex("backup").TryLockContext(ctx)
	if busy, ok := errors.AsType[*client.BusyError](err); ok {
		for _, holder := range busy.Holders {
			fmt.Println("skipped: held by", holder.Name)
		}
		return nil
	}
	if err != nil {
		return err
	}
	return hold.Do(ctx, func(ctx context.Context, _ client.Token) error { return work(ctx, "make the backup") })
}

func waitWithTimeout(ctx context.Context, c *client.Client, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	hold, err := c.Mutex("deploy").LockContext(waiting)
	if errors.Is(err, context.DeadlineExceeded) {
		fmt.Println("gave up")
		return nil
	}
	if err != nil {
		return err
	}
	return hold.Do(ctx, func(ctx context.Context, _ client.Token) error { return work(ctx, "deploy") })
}

func fencedWrite(ctx context.Context, c *client.Client, url string) error {
	store := &http.Client{Transport: &fence.Transport{}} // sends the fencing token from the request's context
	return c.Mutex("orders/42").Do(ctx, func(ctx context.Context, _ client.Token) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader("paid"))
		if err != nil {
			return err
		}
		response, err := store.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode >= 300 {
			return fmt.Errorf("save the order: status %d", response.StatusCode)
		}
		return nil
	})
}

func readCatalog(ctx context.Context, c *client.Client) error {
	return c.RWMutex("catalog").RDo(ctx, func(ctx context.Context) error {
		return work(ctx, "read the catalog")
	})
}

func writeCatalog(ctx context.Context, c *client.Client) error {
	return c.RWMutex("catalog").Do(ctx, func(ctx context.Context, _ client.Token) error {
		return work(ctx, "write the catalog")
	})
}

func stopOnLoss(ctx context.Context, c *client.Client) error {
	err := c.Mutex("mailbox").Do(ctx, func(ctx context.Context, _ client.Token) error {
		for {
			if err := work(ctx, "fetch mail"); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(time.Minute):
			}
		}
	})
	if errors.Is(err, client.ErrLost) {
		fmt.Println("stopped: the lock is lost")
		return nil
	}
	return err
}

func useSlot(ctx context.Context, c *client.Client) error {
	hold, err := c.Semaphore("gpus", 2).AcquireHold(ctx, 1)
	if err != nil {
		return err
	}
	return hold.Do(ctx, func(ctx context.Context, _ client.Token) error {
		return work(ctx, fmt.Sprintf("train on GPU %d", hold.Slots()[0]))
	})
}

func lead(ctx context.Context, c *client.Client, address string) error {
	return c.Election("scheduler").Run(ctx, address, func(ctx context.Context, _ client.Token) error {
		return work(ctx, "schedule jobs")
	})
}

func findLeader(ctx context.Context, c *client.Client) error {
	leader, err := c.Election("scheduler").Leader(ctx)
	if err == nil && !leader.Vacant {
		fmt.Println("the leader is at", leader.Value)
	}
	return err
}

func submitJob(ctx context.Context, c *client.Client, file string) error {
	images := client.NewChan[string](c, "images", 100)
	policy := client.RetryPolicy{MaxAttempts: 3, Backoff: 100 * time.Millisecond, DeadLetter: "images.dead"}
	if err := images.SetRetryPolicy(ctx, policy); err != nil {
		return err
	}
	return images.SendContext(ctx, file)
}

func processJobs(ctx context.Context, c *client.Client) error {
	return client.NewChan[string](c, "images", 100).Work(ctx, 1, func(ctx context.Context, job *client.Delivery[string]) error {
		return work(ctx, fmt.Sprintf("resize %s, attempt %d", job.Value, job.Attempt))
	})
}

func limitRate(ctx context.Context, c *client.Client, cities []string) error {
	limiter := c.Limiter("geocoder", 5, 1)
	for _, city := range cities {
		if err := limiter.Wait(ctx); err != nil {
			return err
		}
		if err := work(ctx, "look up "+city); err != nil {
			return err
		}
	}
	return nil
}
