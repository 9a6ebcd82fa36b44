package loop

import (
	"context"

	"coordd.dev/client"
)

// A Mutex is the handle of one client for a lock. The tokens of a lock must rise; they are 0 if the system has none.
type Mutex interface {
	Lock(ctx context.Context) (token uint64, err error)
	Unlock(ctx context.Context) error
}

// Awaited returns a Mutex whose Unlock returns after the release was committed.
func Awaited(m *client.Mutex) Mutex { return &awaited{mutex: m} }

type awaited struct {
	mutex *client.Mutex
	hold  *client.Hold
}

func (m *awaited) Lock(ctx context.Context) (_ uint64, err error) {
	if m.hold, err = m.mutex.LockContext(ctx); err != nil {
		return 0, err
	}
	return uint64(m.hold.Token()), nil
}

func (m *awaited) Unlock(ctx context.Context) error { return m.hold.Unlock(ctx) }

// NotAwaited returns a Mutex whose Unlock only sends the release.
func NotAwaited(m *client.Mutex) Mutex { return notAwaited{m} }

type notAwaited struct{ mutex *client.Mutex }

func (m notAwaited) Lock(context.Context) (uint64, error) {
	m.mutex.Lock()
	return 0, nil
}

func (m notAwaited) Unlock(context.Context) error {
	m.mutex.Unlock()
	return nil
}
