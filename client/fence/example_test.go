package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"

	"coordd.dev/client"
	"coordd.dev/client/fence"
)

// The client sends its token with every request to the service that owns the data. The service checks
// reads too, so after serving a read with token 42, it rejects the late write with token 41.
func ExampleHandler() {
	var guard fence.Guard
	serve := fence.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, _ := client.TokenFrom(r.Context()) // 0 if missing, which Check rejects
		if err := guard.Check(r.URL.Path, token); err != nil {
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
			return
		}
		fmt.Fprintln(w, "done")
	}))
	billing := httptest.NewServer(serve)
	defer billing.Close()

	hc := &http.Client{Transport: &fence.Transport{}}
	call := func(ctx context.Context, method string) error {
		r, err := http.NewRequestWithContext(ctx, method, billing.URL+"/orders/42", nil)
		if err != nil {
			return err
		}
		res, err := hc.Do(r)
		if err != nil {
			return err
		}
		fmt.Println(method, res.Status)
		return res.Body.Close()
	}

	// In a real program the token comes from a lock:
	// mu.Do(ctx, func(ctx context.Context, _ client.Token) error { ... }).
	first, second := client.ContextWithToken(context.Background(), 41), client.ContextWithToken(context.Background(), 42)
	if err := errors.Join(call(first, "GET"), call(second, "GET"), call(first, "PUT"), call(second, "PUT")); err != nil {
		fmt.Println(err)
	}
	// Output:
	// GET 200 OK
	// GET 200 OK
	// PUT 412 Precondition Failed
	// PUT 200 OK
}

// Call Check at the start of the transaction, before any read. Roll back on any error.
func ExampleTable() {
	tokens := fence.Table{Dialect: fence.Postgres} // call tokens.Create(ctx, db) once

	pay := func(ctx context.Context, db *sql.DB, mu *client.Mutex) error {
		return mu.Do(ctx, func(ctx context.Context, t client.Token) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback()
			if err := tokens.Check(ctx, tx, "orders/42", t); err != nil {
				return err
			}
			for _, q := range []string{
				`UPDATE orders SET state = 'paid' WHERE id = 42`,
				`INSERT INTO ledger (id, cents) VALUES (42, 1999)`,
			} {
				if _, err := tx.ExecContext(ctx, q); err != nil {
					return err
				}
			}
			return tx.Commit()
		})
	}
	_ = pay
}

func ExampleTable_Statement() {
	fmt.Println(fence.Table{Dialect: fence.SQLite, Name: "fences"}.Statement())
	// Output:
	// INSERT INTO fences AS f (resource, token) VALUES (?, ?) ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE f.token <= excluded.token
}
