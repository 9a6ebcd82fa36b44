package main

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// versions is the map with the latest version of each row that has changed. A map has at most 4,096
// entries. If more rows change, store a version for each group of rows.
type versions struct {
	of *client.Map[string, int64]
}

func newVersions(c *client.Client, p demo.Env) *versions {
	return &versions{of: client.NewMap[string, int64](c, p.Object("versions"))}
}

// changed stores the version of a row after a write to the database. Two writers may call it in
// another order than they have written, so it never lowers a version.
func (v *versions) changed(ctx context.Context, key string, version int64) error {
	for {
		old, loaded, err := v.of.LoadOrStoreContext(ctx, key, version)
		if err != nil {
			return fmt.Errorf("announce version %d of %s: %w", version, key, err)
		}
		if !loaded || old >= version {
			return nil
		}
		swapped, err := v.of.CompareAndSwapContext(ctx, key, old, version)
		if err != nil {
			return fmt.Errorf("announce version %d of %s: %w", version, key, err)
		}
		if swapped {
			return nil
		}
	}
}

// fill reads a row. If several processes that know the same version need it at once, one of them
// reads it and the others get its row or its error. If that process dies, another one reads.
//
// The version is part of the key, so that nobody gets the result of a read that began before a write it knows of.
func (s *cache) fill(ctx context.Context, key string, known int64) (row, error) {
	return s.fills.Do(ctx, fmt.Sprintf("%s@%d", key, known), func(ctx context.Context, _ client.Token) (row, error) {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the deadline of the caller does not apply here
		defer cancel()
		return s.fresh(ctx, key, known)
	})
}

// fresh reads a row from the database and checks that it is not older than the known version.
func (s *cache) fresh(ctx context.Context, key string, known int64) (row, error) {
	r, err := s.read(ctx, key)
	if err == nil && r.Version < known {
		err = fmt.Errorf("the database has version %d of %s, and %d was announced: is a replica behind?", r.Version, key, known)
	}
	return r, err
}
