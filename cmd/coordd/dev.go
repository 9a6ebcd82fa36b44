package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node"
)

const (
	devPort     = 7600 // client port of the first node
	devPortStep = 10   // offset between the ports of consecutive nodes
	devTries    = 100  // maximum number of port ranges to try for each node
	devMaxNodes = 7

	// devStallLimit is the disk stall limit. It is higher than the default, because all nodes run in one process and
	// share a disk. If one node stopped because of a stall, no other node could take over.
	devStallLimit = 10 * time.Second
)

// A devConfig holds the settings of coordd dev.
type devConfig struct {
	nodes    int
	dataDir  string // if empty, a temporary directory is used
	port     int
	engine   string
	logLevel slog.Level
	program  string            // the path with which coordd was invoked
	memory   node.MemoryBudget // the memory budget of each node
}

// A devNode is one node of the cluster, with the settings and ports that it was given.
type devNode struct {
	*node.Node
	cfg   node.Config
	ports *node.Ports
}

func devCommand(program string) *cobra.Command {
	cfg := devConfig{program: program, logLevel: slog.LevelError, engine: node.EngineRaft}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a whole cluster in one process, for development",
		Long: `Run a whole cluster in one process, for development.

The nodes are fully functional, but listen only on localhost and do not use TLS. Their data
is deleted when the command exits, unless you set --data-dir.`,
		Example: "  coordd dev\n  coordd dev --nodes 1\n  coordd dev --data-dir ./dev",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cfg.nodes < 1 || cfg.nodes > devMaxNodes {
				return &usageError{fmt.Errorf("--nodes %d: must be from 1 to %d", cfg.nodes, devMaxNodes)}
			}
			if cfg.engine != node.EngineRaft && cfg.engine != node.EngineEtcd {
				return &usageError{fmt.Errorf("--engine %q: must be raft or etcd", cfg.engine)}
			}
			if most := 65535 - devPortStep*(cfg.nodes-1) - 2; cfg.port < 1 || cfg.port > most {
				return &usageError{fmt.Errorf("--port %d: must be from 1 to %d for %d nodes", cfg.port, most, cfg.nodes)}
			}
			signal.Ignore(syscall.SIGPIPE) // keep running if the program that reads the log output exits
			log := new(node.Config).LogQueue(cmd.ErrOrStderr())
			defer log.Flush()
			memory, stopManaging := node.ManageMemory()
			defer stopManaging()
			cfg.memory = node.MemoryBudget{Bytes: memory.Bytes / int64(cfg.nodes), Source: memory.Source}
			return dev(cmd.Context(), cfg, cmd.OutOrStdout(), log)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&cfg.nodes, "nodes", 3, "`number` of nodes")
	f.StringVar(&cfg.dataDir, "data-dir", "", "`directory` in which to persist data. If set, the nodes use fixed ports starting at --port instead of searching for free ones")
	f.IntVar(&cfg.port, "port", devPort, "client `port` of the first node; the other nodes' ports are offset by 10, 20, and so on")
	node.AddEngineFlag(f, &cfg.engine)
	node.AddLogLevelFlag(f, &cfg.logLevel)
	return cmd
}

// dev runs the nodes until ctx is cancelled or one of them exits.
func dev(ctx context.Context, cfg devConfig, stdout, stderr io.Writer) (err error) {
	dir, keep, err := devDir(cfg)
	if err != nil {
		return err
	}
	if !keep {
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	nodes, err := devNodes(cfg, dir, keep, stderr)
	if err != nil {
		return err
	}
	nodes[0].LogTelemetryErrors()
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP) // the terminal was closed
	defer stop()
	var running sync.WaitGroup
	ended := make(chan error, len(nodes))
	for _, n := range nodes {
		running.Go(func() {
			if err := n.Run(ctx); err != nil {
				ended <- fmt.Errorf("node %s: %w", n.cfg.Name, err)
			}
			stop() // stop the others too, instead of running with fewer nodes than the user asked for
		})
	}
	if awaitAllReady(ctx, nodes) {
		err = devPrintHelp(stdout, cfg, nodes, dir, keep)
	}
	if err == nil {
		<-ctx.Done()
	}
	stop()
	running.Wait()
	close(ended)
	for e := range ended {
		err = errors.Join(err, e)
	}
	return err
}

// devDir returns the data directory, which has one subdirectory per node, and whether to keep the directory on exit.
// An existing directory stores the cluster's configuration, so it can only be reused with the same number of nodes.
func devDir(cfg devConfig) (dir string, keep bool, err error) {
	if cfg.dataDir == "" {
		dir, err = os.MkdirTemp("", "coordd-dev-")
		if err != nil {
			return "", false, fmt.Errorf("create data directory: %w", err)
		}
		return dir, false, nil
	}
	entries, err := os.ReadDir(cfg.dataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", false, fmt.Errorf("read data directory: %w", err)
	}
	if n := len(entries); n > 0 && n != cfg.nodes {
		return "", false, &usageError{fmt.Errorf("--data-dir %s: contains data for %d nodes, but this run would start %d; add --nodes %d, or choose another directory",
			cfg.dataDir, n, cfg.nodes, n)}
	}
	return cfg.dataDir, true, nil
}

// devNodes opens the ports of all nodes and then creates the nodes, because each node's --join
// lists all peer ports.
func devNodes(cfg devConfig, dir string, keep bool, stderr io.Writer) (nodes []devNode, err error) {
	configs := make([]node.Config, cfg.nodes)
	ports := make([]*node.Ports, 0, cfg.nodes)
	defer func() {
		if err != nil {
			for _, p := range ports {
				err = errors.Join(err, p.Close())
			}
		}
	}()
	var join []string
	port := cfg.port
	for i := range configs {
		tries := devTries
		if keep {
			tries = 1 // the data directory stores the nodes' addresses, so the ports must not change
		}
		configs[i], port, err = devOpenPorts(&ports, port, tries)
		if err != nil {
			return nil, err
		}
		join = append(join, configs[i].ListenPeer)
	}
	for i, c := range configs {
		if c.ListenRedis, err = devOpenRedis(ports[i]); err != nil {
			return nil, err
		}
		c.Name = fmt.Sprintf("n%d", i+1)
		c.DataDir = filepath.Join(dir, c.Name)
		c.Join, c.BootstrapExpect = join, cfg.nodes
		c.LogFormat, c.LogLevel = "text", cfg.logLevel
		c.DiskStallLimit, c.Version, c.Memory = devStallLimit, version, cfg.memory
		c.Engine, c.Etcd.Prefix = cfg.engine, node.DefaultEtcdPrefix
		n, err := node.New(c, ports[i], c.Logger(stderr).With("node", c.Name))
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, devNode{n, c, ports[i]})
	}
	return nodes, nil
}

// devOpenPorts opens three consecutive ports for one node, starting at port. If one of them is in use, it moves on by
// devPortStep, making at most tries attempts. It also returns the port at which to start the search for the next
// node.
func devOpenPorts(ports *[]*node.Ports, port, tries int) (node.Config, int, error) {
	for {
		address := func(offset int) string { return net.JoinHostPort("127.0.0.1", fmt.Sprint(port+offset)) }
		c := node.Config{ListenClient: address(0), ListenPeer: address(1), ListenAdmin: address(2)}
		l, err := c.Listen()
		port, tries = port+devPortStep, tries-1
		if err == nil {
			*ports = append(*ports, l)
			return c, port, nil
		}
		if tries == 0 || port+2 > 65535 || !errors.Is(err, syscall.EADDRINUSE) {
			return node.Config{}, 0, fmt.Errorf("open ports (choose others with --port): %w", err)
		}
	}
}

// devOpenRedis opens a node's Redis port and returns its address. It prefers the port after the admin port, but
// accepts any free one, so that a port conflict cannot prevent the cluster from starting. The port may change between
// runs, because the data directory does not store it.
func devOpenRedis(ports *node.Ports) (address string, err error) {
	next := 0
	if admin, ok := ports.Admin.Addr().(*net.TCPAddr); ok {
		next = admin.Port + 1
	}
	for _, port := range []int{next, 0} {
		if ports.Redis, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
			return ports.Redis.Addr().String(), nil
		}
	}
	return "", fmt.Errorf("open port for Redis clients: %w", err)
}

// awaitAllReady waits until all nodes are ready. It returns false if ctx is cancelled first.
func awaitAllReady(ctx context.Context, nodes []devNode) bool {
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// devPrintHelp prints the addresses of the nodes, and commands to try.
func devPrintHelp(w io.Writer, cfg devConfig, nodes []devNode, dir string, keep bool) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\ncoordd dev: %d node(s) in one process, without TLS. FOR DEVELOPMENT ONLY: a crash stops all of them.\n\n", len(nodes))
	fmt.Fprintf(&b, "  %-6s%-18s%-18s%-25s%s\n", "node", "clients", "peers", "admin", "Redis clients")
	var endpoints []string
	for _, n := range nodes {
		fmt.Fprintf(&b, "  %-6s%-18s%-18shttp://%-18s%s\n", n.cfg.Name, n.cfg.ListenClient, n.cfg.ListenPeer, n.cfg.ListenAdmin, n.cfg.ListenRedis)
		endpoints = append(endpoints, n.cfg.ListenClient)
	}
	fate := "deleted at exit"
	if keep {
		fate = "kept"
	}
	coordctl := "coordctl"
	if d := filepath.Dir(cfg.program); d != "." {
		coordctl = shell.Quote(filepath.Join(d, coordctl))
	}
	export := "  export COORD_ENDPOINTS=" + strings.Join(endpoints, ",")
	fmt.Fprintf(&b, "\n  data: %s (%s)\n\n", dir, fate)
	fmt.Fprintf(&b, "In a second terminal, take a lock for 30 seconds:\n\n%s\n", export)
	fmt.Fprintf(&b, "  %s lock demo -- sh -c 'printenv COORD_FENCING_TOKEN; sleep 30'\n\n", coordctl)
	fmt.Fprintf(&b, "Meanwhile, in a third terminal, try to take it too. The error names the holder:\n\n%s\n", export)
	fmt.Fprintf(&b, "  %s lock -w 1s demo -- true\n\n", coordctl)
	fmt.Fprintf(&b, "To see holders and waiters, run %s top or open the console:\n\n  http://%s/console/\n\n", coordctl, nodes[0].cfg.ListenAdmin)
	fmt.Fprintf(&b, "The client ports serve gRPC and JSON. This shows the holder:\n\n")
	fmt.Fprintf(&b, "  curl 'http://%s/v1/objects:describe?kind=lock&name=demo'\n\n", nodes[0].cfg.ListenClient)
	fmt.Fprintf(&b, "Redis clients share the same locks. This returns nil while the lock is held, and OK otherwise:\n\n")
	fmt.Fprintf(&b, "  redis-cli -u redis://%s SET demo me NX EX 30\n\nCtrl-C stops the cluster.\n", nodes[0].cfg.ListenRedis)
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("print addresses: %w", err)
	}
	return nil
}
