package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

const (
	backupValueBytes = 60 << 10
	valuesPerObject  = 8 // as many as fit into a map
	backupWorkers    = 8
)

// A backupStep is one row of the report for -backup.
type backupStep struct {
	Name     string        `json:"name"`
	Took     time.Duration `json:"took_ns"`
	Node     int64         `json:"node_peak_bytes"` // resident, of the largest node during the step
	Coordctl int64         `json:"coordctl_peak_bytes"`
}

// A backupRun is the measurement of -backup.
type backupRun struct {
	*bench
	coordctl, file string
	values         int
	cluster        *daemons.Cluster // the old one, and then the new one
}

// measureBackup fills a cluster, saves it, restores it into a new one, and compares every value.
func (b *bench) measureBackup(ctx context.Context) (err error) {
	r := &backupRun{bench: b, file: filepath.Join(b.dir, "backup"), values: b.backupMiB<<20/backupValueBytes + 1}
	if r.coordctl, err = daemons.Build(ctx, "coordd.dev/cmd/coordctl", b.dir); err != nil {
		return err
	}
	for _, steps := range [][]string{{"fill", "save", "inspect"}, {"restore", "compare"}} {
		if err := r.withNewCluster(ctx, steps); err != nil {
			return err
		}
	}
	info, err := os.Stat(r.file)
	if err != nil {
		return err
	}
	fmt.Fprintf(b.text, "%d nodes with %s and GOMEMLIMIT=%s on %s.\nThe backup has %d MiB. All %d values, with %d MiB, are the same after the restore.\n\n",
		nodes, b.engine, os.Getenv("GOMEMLIMIT"), b.report.Machine, info.Size()>>20, r.values, r.values*backupValueBytes>>20)
	t := table{texts: 1}
	t.add("step", "seconds", "peak MiB of a node", "peak MiB of coordctl")
	for _, s := range b.report.Backup {
		t.add(s.Name, fmt.Sprintf("%.1f", s.Took.Seconds()), formatCount(float64(s.Node>>20)), formatCount(float64(s.Coordctl>>20)))
	}
	t.print(b.text)
	return nil
}

func (r *backupRun) withNewCluster(ctx context.Context, steps []string) (err error) {
	d, stop, err := r.startNodes(ctx, "backup", "--engine", r.engine, "--disk-stall-limit", "1m") // all nodes share one disk
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	r.cluster = d
	for _, name := range steps {
		if err := r.measureStep(ctx, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (r *backupRun) measureStep(ctx context.Context, name string) (err error) {
	r.progress("backup: %s", name)
	debug.FreeOSMemory()
	pids := []int{os.Getpid()} // coordctl inherits the peak of this process
	for _, n := range r.cluster.Nodes() {
		pids = append(pids, n.PID())
	}
	for _, pid := range pids {
		if err := resetPeakMemory(pid); err != nil {
			return err
		}
	}
	step, began := backupStep{Name: name}, time.Now()
	switch name {
	case "fill", "compare":
		err = r.eachValue(ctx, name == "fill")
	case "restore":
		step.Coordctl, err = r.snapshot(ctx, name, "--old-cluster-gone")
	default:
		step.Coordctl, err = r.snapshot(ctx, name)
	}
	step.Took = time.Since(began)
	for _, n := range r.cluster.Nodes() {
		usage, usageErr := n.Usage()
		step.Node, err = max(step.Node, usage.PeakMemory), errors.Join(err, usageErr)
	}
	r.report.Backup = append(r.report.Backup, step)
	return err
}

// snapshot runs a command of coordctl snapshot on the file, and returns its peak memory.
func (r *backupRun) snapshot(ctx context.Context, args ...string) (peak int64, err error) {
	cmd := exec.CommandContext(ctx, r.coordctl, slices.Concat([]string{"--endpoints", r.cluster.Target(), "snapshot"}, args, []string{r.file})...)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return 0, err
	}
	return int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) << 10, nil
}

// eachValue stores all values, or compares them with those of the cluster.
func (r *backupRun) eachValue(ctx context.Context, store bool) error {
	c, err := client.Dial(ctx, r.cluster.Target(), client.WithInsecure(), client.WithTTL(5*time.Minute))
	if err != nil {
		return err
	}
	errs := make([]error, backupWorkers)
	var working sync.WaitGroup
	for w := range errs {
		working.Go(func() {
			for i := 0; i < r.values && errs[w] == nil; i++ {
				if i/valuesPerObject%backupWorkers == w { // one worker for each channel keeps its order
					errs[w] = visitValue(ctx, c, i, store)
				}
			}
		})
	}
	working.Wait()
	return errors.Join(append(errs, c.Close())...)
}

// visitValue stores or compares value i. The values are spread over maps, channels and onces, because one client
// may fill each kind only up to a limit.
func visitValue(ctx context.Context, c *client.Client, i int, store bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute) // a receive would wait forever for a lost element
	defer cancel()
	var seed [32]byte
	binary.PutVarint(seed[:], int64(i))
	random := make([]byte, backupValueBytes/2)
	_, _ = rand.NewChaCha8(seed).Read(random) // never fails
	object, want, got := i/valuesPerObject, hex.EncodeToString(random), ""
	if store {
		got = want
	}
	name, raw := fmt.Sprint("backup/", object), client.WithCodec(client.Raw())
	switch kind := object % 3; {
	case kind == 0 && store:
		err = client.NewMap[int, string](c, name, raw).StoreContext(ctx, i, want)
	case kind == 0:
		got, _, err = client.NewMap[int, string](c, name, raw).LoadContext(ctx, i)
	case kind == 1 && store:
		err = client.NewChan[string](c, name, valuesPerObject, raw).SendContext(ctx, want)
	case kind == 1:
		got, _, err = client.NewChan[string](c, name, valuesPerObject, raw).RecvContext(ctx)
	default: // a once that the restore has lost gets an empty result
		got, err = client.OnceValueContext(c, fmt.Sprint(name, "/", i), func(context.Context, client.Token) (string, error) { return got, nil })(ctx)
	}
	if err == nil && got != want {
		err = fmt.Errorf("value %d in %s is missing or differs", i, name)
	}
	return err
}
