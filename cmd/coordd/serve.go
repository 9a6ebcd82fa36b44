package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"coordd.dev/internal/node"
)

const settingsHelp = `Every flag can also be set with an environment variable (COORDD_DATA_DIR for --data-dir,
and so on) or in the file given by --config. The file is a JSON object whose keys are
flag names, and it may contain comments:

  {"name": "n1", "join": ["10.0.0.1:7601", "10.0.0.2:7601", "10.0.0.3:7601"]}

A flag overrides the environment, and the environment overrides the file.

To form a cluster, start its nodes with the same --join and --bootstrap-expect, in any
order. Keep both flags when you restart a node. A member uses --join to find the others
if they have moved, or if it has lost its data.

Prometheus metrics are served at /metrics on the admin port. To export traces or metrics,
set the standard OpenTelemetry variables, such as OTEL_EXPORTER_OTLP_ENDPOINT.

A node's memory budget is the lowest of GOMEMLIMIT, its cgroup's limit and the machine's
memory. The cluster rejects new data before a node would run out of memory or disk space;
"coordctl usage" shows how much is left.`

const serveExample = `  # Run a single node with its data in ./coordd-data
  coordd

  # Also write a backup every 6 hours, and keep the last 12
  coordd --backup-dir /var/backups/coordd --backup-interval 6h --backup-keep 12

  # Check readiness. If the node is not ready, the response explains why.
  curl 'http://127.0.0.1:7602/readyz?verbose'

  # Run one of three nodes. The others use their own addresses in --listen-client and
  # --listen-peer, and the same --join. "coordctl cert init" creates the certificates.
  coordd --data-dir /var/lib/coordd \
    --listen-client 10.0.0.1:7600 --listen-peer 10.0.0.1:7601 \
    --join 10.0.0.1:7601,10.0.0.2:7601,10.0.0.3:7601 --bootstrap-expect 3 \
    --cert-file node.pem --key-file node-key.pem --trusted-ca-file ca.pem --client-cert-auth \
    --peer-cert-file node.pem --peer-key-file node-key.pem --peer-trusted-ca-file ca.pem`

func serveCommand(environ []string) *cobra.Command {
	cfg := node.Config{Version: version}
	cmd := &cobra.Command{
		Use:     "serve",
		Short:   "Run a node",
		Long:    "Run a node.\n\n" + settingsHelp,
		Example: serveExample,
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			signal.Ignore(syscall.SIGPIPE) // keep running if the program that reads the log output exits
			if err := cfg.Load(cmd.Flags(), environ); err != nil {
				return &usageError{err}
			}
			hangups := make(chan os.Signal, 1)
			signal.Notify(hangups, syscall.SIGHUP) // register before the node starts, because SIGHUP would otherwise kill the process
			defer signal.Stop(hangups)
			return node.Serve(cmd.Context(), cfg, hangups, cmd.ErrOrStderr())
		},
	}
	cfg.AddFlags(cmd.Flags())
	return cmd
}
