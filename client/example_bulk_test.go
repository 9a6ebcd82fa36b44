package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"coordd.dev/client"
)

func ExampleChan_SendAll() {
	c, stop := dial()
	defer stop()

	jobs := client.NewChan[string](c, "jobs", 1_000)
	fmt.Println(jobs.SendAll(context.Background(), slices.Values([]string{"a.jpg", "b.jpg", "c.jpg"})))
	// Output: 3 <nil>
}

// A SendError says where to resume.
func ExampleSendError() {
	c, stop := dial()
	defer stop()

	files := [][]byte{[]byte("small"), make([]byte, 1<<20), []byte("small")}
	_, err := client.NewChan[[]byte](c, "files", 10).SendAll(context.Background(), slices.Values(files))
	if e, ok := errors.AsType[*client.SendError](err); ok {
		fmt.Println(e.Sent, "sent,", e.Unknown, "unknown,", len(files[e.Sent+e.Unknown:]), "not sent")
	}
	// Output: 1 sent, 0 unknown, 2 not sent
}
