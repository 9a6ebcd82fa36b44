package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// The large state consists of small objects and large values. In coordd, each is a channel with one element.
const (
	objectPrefix = "object/"
	valuePrefix  = "value/"
)

// fillState stores the large state. Its values are random, so that compression gains little.
func (b *bench) fillState(ctx context.Context, v *service) error {
	var store func(name, value string) error
	if v.name == etcdSystem {
		c, err := dialEtcd(ctx, v.address)
		if err != nil {
			return err
		}
		defer c.Close()
		store = func(name, value string) error { _, err := c.Put(ctx, name, value); return err }
	} else {
		c, err := client.Dial(ctx, v.address, client.WithTTL(turnTimeout))
		if err != nil {
			return err
		}
		defer c.Close()
		store = func(name, value string) error {
			return client.NewChan[string](c, name, 1, client.WithCodec(client.Raw())).SendContext(ctx, value)
		}
	}
	fill := func(prefix string, callers, count, size int) error {
		return forEach(callers, count, func(i int) error {
			random := make([]byte, size/2)
			_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)}).Read(random) // never fails
			return store(fmt.Sprint(prefix, i), hex.EncodeToString(random))
		})
	}
	return errors.Join(fill(objectPrefix, 256, b.speed.objects, smallSize), fill(valuePrefix, 8, b.speed.stateMiB<<20/largeSize, largeSize))
}

// list prints the small objects, and checks their number.
func (c *commandRun) list(ctx context.Context) error {
	args := []string{"get", "chan", objectPrefix + "*"}
	if c.service.name == etcdSystem {
		args = []string{"get", "--prefix", objectPrefix}
	}
	out, err := c.ctl(ctx, nil, args...)
	if n := bytes.Count(out, []byte(objectPrefix)); err == nil && n != c.speed.objects {
		return fmt.Errorf("the list has %d of %d objects", n, c.speed.objects)
	}
	return err
}

func (c *commandRun) backupFile() string {
	return filepath.Join(c.dir, c.service.name+"-"+c.service.build.name+".backup")
}

func (c *commandRun) backUp(ctx context.Context) error {
	if err := os.RemoveAll(c.backupFile()); err != nil {
		return err
	}
	_, err := c.ctl(ctx, nil, "snapshot", "save", c.backupFile())
	return err
}

// restart kills all nodes, and measures the time from their start until all are ready and an object can be read.
func (c *commandRun) restart(ctx context.Context) error {
	v := c.service
	if err := v.kill(); err != nil {
		return err
	}
	began := time.Now()
	start := v.coordd.Start
	if v.name == etcdSystem {
		start = v.etcd.Start
	}
	if err := start(ctx); err != nil {
		return err
	}
	return c.finishRecovery(ctx, began)
}

// restore measures the time from a backup file and empty directories until an object can be read from a new cluster.
func (c *commandRun) restore(ctx context.Context) (err error) {
	file := c.backupFile()
	if !exists(file) {
		if err := c.backUp(ctx); err != nil {
			return err
		}
	}
	var owner system
	defer func() { err = errors.Join(err, owner.close()) }()
	began := time.Now()
	c.service, err = c.startService(ctx, &owner, c.service.name, c.service.build, func(m *daemons.EtcdMember) error {
		args := []string{"snapshot", "restore", file}
		for _, flag := range []string{"--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"} {
			args = append(args, flag, m.Args[slices.Index(m.Args, flag)+1])
		}
		return runIn(ctx, c.dir, c.etcdutl, args...)
	})
	if err == nil && c.service.name == coorddSystem {
		_, err = c.ctl(ctx, nil, "snapshot", "restore", "--old-cluster-gone", file)
	}
	if err != nil {
		return err
	}
	return c.finishRecovery(ctx, began)
}

// finishRecovery stops the clock after a linearizable read, and then checks that no object is missing.
func (c *commandRun) finishRecovery(ctx context.Context, began time.Time) error {
	if err := c.service.findLeader(ctx); err != nil {
		return err
	}
	args := []string{"get", "chan", objectPrefix + "0"}
	if c.service.name == etcdSystem {
		args = []string{"get", objectPrefix + "0"}
	}
	if _, err := c.ctl(ctx, nil, args...); err != nil {
		return err
	}
	elapsed := time.Since(began)
	err := c.list(ctx)
	c.elapsed = elapsed
	return err
}
