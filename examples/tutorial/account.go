package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"coordd.dev/client"
)

var errStale = errors.New("the account rejected a stale token")

// An account is the path of a file that holds a balance and the highest fencing token that has accessed it. It takes
// the place of a database row, but does not survive a power failure.
type account string

func (a account) read(token client.Token) (balance int, err error) {
	err = a.access(token, func(stored *int) { balance = *stored })
	return balance, err
}

func (a account) write(token client.Token, balance int) error {
	return a.access(token, func(stored *int) { *stored = balance })
}

// access checks and records the token, and passes the balance to use. Like a database transaction, a file lock makes
// these steps atomic.
func (a account) access(token client.Token, use func(balance *int)) error {
	f, err := os.OpenFile(string(a), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // releases the file lock
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", a, err)
	}
	var balance int
	var highest uint64
	if n, err := fmt.Fscan(f, &balance, &highest); err != nil && (n > 0 || !errors.Is(err, io.EOF)) {
		return fmt.Errorf("%s is not an account: %w", a, err)
	}

	if token < client.Token(highest) {
		return fmt.Errorf("%w: %d is older than %d", errStale, token, highest)
	}

	use(&balance)
	_, err = f.WriteAt(fmt.Appendf(nil, "%20d %20d\n", balance, token), 0) // a fixed width overwrites the whole record
	return err
}
