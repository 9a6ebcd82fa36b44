// Lock acquires a lock with the client settings in its environment.
package main

import (
	"context"
	"fmt"
	"log"

	"coordd.dev/client"
)

func main() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = c.Mutex("shop/go").Do(ctx, func(context.Context, client.Token) error {
		fmt.Println("OK")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
