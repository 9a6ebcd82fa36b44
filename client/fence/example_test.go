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

// A client sends its token with each request to the service that owns the data. The service checks
// reads too, so it refuses the late write with token 41 as soon as the holder of 42 has read.
func ExampleHandler() {
	var guard fence.Guard
	serve := fence.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, _ := client.TokenFrom(r.Context()) // 0 if the request has none, which Check refuses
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

// The check is the first statement of the transaction that it protects, before any read. After any
// error the transaction is rolled back.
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
