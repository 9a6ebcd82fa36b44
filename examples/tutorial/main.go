// Command tutorial is the program of docs/tutorial.md. It deposits money in an account under a lock, and waits for
// Enter between reading and writing the balance, so that you can pause it there:
//
//	tutorial FILE AMOUNT
//
// It connects to the cluster in COORD_ENDPOINTS.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"

	"coordd.dev/client"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: tutorial FILE AMOUNT")
	}
	amount, err := strconv.Atoi(args[1])
	if err != nil {
		return fmt.Errorf("the amount %q is not an integer", args[1])
	}
	// The client would log the lost lock, which deposit also reports.
	c, err := client.Dial(ctx, "", client.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	defer c.Close()

	err = deposit(ctx, c, account(args[0]), amount, func(balance int) {
		fmt.Printf("The balance is %d. Press Enter to deposit %d.\n", balance, amount)
		bufio.NewScanner(os.Stdin).Scan()
	})
	if err != nil {
		return err
	}
	fmt.Printf("Deposited %d.\n", amount)
	return nil
}

// deposit adds amount to the account's balance. It calls confirm between the read and the write.
func deposit(ctx context.Context, c *client.Client, a account, amount int, confirm func(balance int)) error {
	return c.Mutex("account").Do(ctx, func(_ context.Context, token client.Token) error {
		balance, err := a.read(token)
		if err != nil {
			return err
		}
		confirm(balance)
		return a.write(token, balance+amount)
	})
}
