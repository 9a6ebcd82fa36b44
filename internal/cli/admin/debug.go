package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/rpcerror"
)

// debugTimeout is the default --timeout for debug, which has to collect many responses.
const debugTimeout = 30 * time.Second

func debugCommand(a *app.App) *cobra.Command {
	var names bool
	cmd := &cobra.Command{
		Use:   "debug [--names] [FILE]",
		Short: "Collect diagnostics for a bug report",
		Long: `Collect diagnostics from all nodes into an archive that you can attach to a bug report.
FILE defaults to coordd-debug-CLUSTER-TIME.tar.gz in the current directory. An existing
file is never overwritten.

The archive contains each node's status, version, effective settings (including file
paths), readiness checks, metrics, recent logs, goroutine stacks and heap profile. It also
includes log engine statistics, certificate subjects and expiry dates, host information
(CPUs, memory, free disk space, kernel and limits), object counts and the longest waits.
If a node does not respond, the error is recorded.

The archive contains no passwords, tokens, keys, or data stored in maps and channels.
Object and client names are hashed unless you pass --names, but the logs might still
reveal some of them. Node names and addresses are always included. Review the archive
before sharing it; its README.txt describes each file.

This command requires admin permission on the cluster. It works even if nodes are down or
there is no leader. --timeout applies to the whole command and defaults to 30s.

Exit codes:

  0  archive written (some nodes may be missing)
  1  archive not written
  2  invalid usage
  5  rejected by the cluster
  6  cluster unavailable`,
		Example: `  coordctl debug
  coordctl debug --timeout 2m report.tar.gz`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			targets, err := a.Targets()
			if err != nil {
				return err
			}
			if !a.TimeoutSet {
				a.Timeout = app.Duration(debugTimeout)
			}
			c := &debugCollector{App: a, targets: targets, names: names, key: []byte(rand.Text())}
			if len(args) > 0 {
				c.path = args[0]
			}
			return a.Interruptible(cmd.Context(), c.run)
		},
	}
	cmd.Flags().BoolVar(&names, "names", false, "include object and client names instead of hashes")
	return cmd
}

// A debugCollector implements the debug command.
type debugCollector struct {
	*app.App
	targets []string
	path    string // archive path; "" selects the default name
	names   bool
	key     []byte // key for hashing names; not included in the archive

	archive  *debugArchive
	progress sync.Mutex // serializes progress messages
}

// debugJSON is the result of debug.
type debugJSON struct {
	File  string          `json:"file"`
	Bytes int64           `json:"bytes"`
	Nodes []debugNodeJSON `json:"nodes"`
}

// debugNodeJSON holds coordctl's observations of one node. It is also included in the archive.
type debugNodeJSON struct {
	Node     string `json:"node"`
	NodeID   string `json:"node_id,omitempty"`
	Endpoint string `json:"endpoint"`
	Folder   string `json:"folder,omitempty"` // in the archive
	Files    int    `json:"files"`
	Bytes    int64  `json:"bytes"`
	Error    string `json:"error,omitempty"` // why files are missing

	RoundTrip string `json:"round_trip,omitempty"`       // the fastest of several calls
	Clock     string `json:"clock_difference,omitempty"` // how far the node's clock is ahead, accurate to half a round trip

	err error
}

// run writes the archive. If ctx is cancelled, it leaves no file behind.
func (c *debugCollector) run(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, time.Duration(c.Timeout))
	defer cancel()
	nodes := surveyNodes(limited, c.App, c.targets, time.Duration(c.Timeout)/3, time.Duration(c.Timeout)/3, nil)
	if err := noAnswerFailure("debug", nodes, c.targets); err != nil {
		return err
	}
	if err := checkOneCluster(limited, c.App, "debug", nodes[:len(c.targets)]); err != nil {
		return err
	}
	nodes = mergeEndpoints(slices.DeleteFunc(nodes, foreignTo(c.NamedCluster())))
	if c.path == "" {
		c.path = "coordd-debug-" + shortCluster(nodes) + "-" + time.Now().Format("20060102-150405") + ".tar.gz"
	}
	var err error
	if c.archive, err = createDebugArchive(c.path); err != nil {
		return debugFailure(c.path, err)
	}
	defer c.archive.file.Close()
	result, err := c.collect(limited, nodes)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return err
	}
	if result.Bytes, err = c.archive.commit(); err != nil {
		return debugFailure(c.path, err)
	}
	return c.report(result)
}

// shortCluster returns a short prefix of the cluster ID.
func shortCluster(nodes []nodeJSON) string {
	for _, v := range nodes {
		if id := safeFileName(v.Cluster); v.Cluster != "" {
			return id[:min(len(id), 8)]
		}
	}
	return "new"
}

func debugFailure(path string, err error) *app.Failure {
	f := &app.Failure{Action: "debug " + display.Quote(path), Reason: display.Sanitize(err.Error()), Code: app.ExitFailed}
	if errors.Is(err, fs.ErrExist) {
		f.Reason, f.Hint = "the file already exists", "choose another name"
	}
	return f
}

// collect queries all nodes concurrently and fills the archive.
func (c *debugCollector) collect(ctx context.Context, nodes []nodeJSON) (result debugJSON, err error) {
	fmt.Fprintf(c.Stderr, "coordctl: collecting from %s, which may take up to %s\n", display.Plural(len(nodes), "node"), display.Duration(time.Duration(c.Timeout)))
	result = debugJSON{File: c.path, Nodes: make([]debugNodeJSON, len(nodes))}
	var collecting sync.WaitGroup
	for i := range nodes {
		collecting.Go(func() {
			result.Nodes[i] = c.collectNode(ctx, &nodes[i])
			c.showNode(&result.Nodes[i])
		})
	}
	collecting.Wait()
	if refused := allRefused(result.Nodes); refused != nil {
		return result, app.CallError("debug", strings.Join(c.targets, ","), refused)
	}
	status := diagnoseCluster(c.App, nodes)
	if err := c.archive.addOwnFiles(c.App, &status, result.Nodes, c.names); err != nil {
		return result, debugFailure(c.path, err)
	}
	return result, nil
}

// allRefused returns the authentication or permission error if a node rejected the user and no other node
// returned any files. Otherwise it returns nil.
func allRefused(nodes []debugNodeJSON) (refused error) {
	for _, v := range nodes {
		switch rpcerror.ReasonOf(v.err) {
		case coordv1.Reason_REASON_FORBIDDEN, coordv1.Reason_REASON_UNAUTHENTICATED:
			refused = v.err
		default:
			if v.Files > 0 {
				return nil
			}
		}
	}
	return refused
}

// showNode prints the result of one node.
func (c *debugCollector) showNode(v *debugNodeJSON) {
	c.progress.Lock()
	defer c.progress.Unlock()
	text := display.Plural(v.Files, "file") + ", " + display.Size(v.Bytes)
	switch {
	case v.Files == 0:
		text = v.Error
	case v.Error != "":
		text += ": " + v.Error
	}
	fmt.Fprintf(c.Stderr, "coordctl: %s: %s\n", display.Quote(v.Node), text)
}

// report prints the location of the archive.
func (c *debugCollector) report(result debugJSON) error {
	if c.Output == app.FormatJSON {
		return c.PrintResult(result, nil)
	}
	complete := len(result.Nodes)
	for _, v := range result.Nodes {
		if v.Error != "" {
			complete--
		}
	}
	return c.PrintText(fmt.Sprintf("%s: %s, with complete data from %d of %s\nReview the archive before sharing it: tar -xzf %s\n",
		display.QuoteFull(c.path), display.Size(result.Bytes), complete, display.Plural(len(result.Nodes), "node"), display.QuoteFull(c.path)))
}
