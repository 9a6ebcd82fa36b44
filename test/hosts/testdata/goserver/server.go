// Goserver is a web server that uses net/http.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"coordd.dev/client"
)

// The sample begins.
func serve(ctx context.Context, c *client.Client, address string) error {
	http.HandleFunc("POST /{shop}", func(w http.ResponseWriter, r *http.Request) {
		number, err := invoice(r.Context(), c, r.PathValue("shop"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, number)
	})
	server, failed := &http.Server{Addr: address}, make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background()) // waits for running requests
	}
}

func invoice(ctx context.Context, c *client.Client, shop string) (number int, err error) {
	err = c.Mutex("numbers/"+shop).Do(ctx, func(ctx context.Context, token client.Token) (err error) {
		number, err = nextNumber(ctx, token)
		return err
	})
	if err != nil {
		return 0, err
	}
	permit, err := c.Semaphore("printers/"+shop, 4).AcquireHold(ctx, 1)
	if err != nil {
		return 0, err
	}
	return number, permit.Do(ctx, func(ctx context.Context, _ client.Token) error {
		return printInvoice(ctx, number, permit.Slots()[0]) // ctx is cancelled on a loss
	})
}

// The sample ends.

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := client.Dial(ctx, "", client.WithTTL(30*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	if name := os.Getenv("RUNNING"); name != "" { // only the end of the client releases this lock
		if running, err = c.RWMutex(name).RLockContext(ctx); err != nil {
			log.Fatal(err)
		}
	}
	if err := errors.Join(serve(ctx, c, "127.0.0.1:"+os.Getenv("PORT")), c.Close()); err != nil {
		log.Fatal(err)
	}
}
