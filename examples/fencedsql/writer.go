package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	_ "github.com/mattn/go-sqlite3" // driver sqlite3

	"coordd.dev/client"
	"coordd.dev/client/fence"
)

const order = "orders/42"

// write is the main function of a writer. It pays the order once while it holds the lock of the
// order.
func write(ctx context.Context, name string, unfenced bool) (err error) {
	db, err := open(os.Getenv("FENCEDSQL_DB"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	ttl, err := time.ParseDuration(os.Getenv("FENCEDSQL_TTL"))
	if err != nil {
		return fmt.Errorf("read the TTL: %w", err)
	}
	c, err := client.Dial(ctx, "", client.WithTTL(ttl), client.WithName(name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	err = c.Mutex(order).Do(ctx, func(ctx context.Context, token client.Token) error {
		fmt.Printf("%s holds %s, with token %s\n", name, order, token)
		// The example stops writer A here. In production the reason could be a long garbage
		// collection, swapping, or the migration of a virtual machine. A does not notice it.
		if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
			return err
		}
		// If the lock was lost, ctx has ended, and that prevents most late writes. It cannot stop a
		// statement that is already on its way to the database. To show that case, the example
		// ignores ctx here.
		ctx = context.WithoutCancel(ctx)
		if err := pay(ctx, db, name, token, unfenced); err != nil {
			return err
		}
		fmt.Printf("%s has written\n", name)
		return nil
	})
	if errors.Is(err, fence.ErrStale) {
		fmt.Printf("%s is refused: %v\n", name, err)
		return nil
	}
	if lost, ok := errors.AsType[*client.LostError](err); ok {
		fmt.Printf("%s learns of it only now: %v\n", name, lost)
		return nil
	}
	return err
}

// pay checks the fencing token and makes two writes, in one transaction. Reads on which the
// writes depend belong after the check.
func pay(ctx context.Context, db *sql.DB, name string, token client.Token, unfenced bool) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // has no effect after Commit
	if !unfenced {
		if err := tokens().Check(ctx, tx, order, token); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, `UPDATE orders SET paid_by = ? WHERE id = 42`, name); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, `INSERT INTO ledger (order_id, payer) VALUES (42, ?)`, name); err != nil {
		return err
	}
	return tx.Commit()
}

func tokens() fence.Table { return fence.Table{Dialect: fence.SQLite} }

func open(file string) (*sql.DB, error) {
	return sql.Open("sqlite3", "file:"+file+"?_busy_timeout=60000")
}

// create creates the tables, with one unpaid order.
func create(ctx context.Context, db *sql.DB) error {
	for _, q := range []string{
		`CREATE TABLE orders (id integer PRIMARY KEY, paid_by text)`,
		`CREATE TABLE ledger (order_id integer, payer text)`,
		`INSERT INTO orders VALUES (42, NULL)`,
	} {
		if _, err := db.ExecContext(ctx, q); err != nil {
			return fmt.Errorf("create tables: %w", err)
		}
	}
	return tokens().Create(ctx, db)
}
