package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"coordd.dev/internal/node"
)

const settingsHelp = `Each flag can also be set by an environment variable or in a file. The variable for
--data-dir is COORDD_DATA_DIR, and so on. --config names the file. It is JSON, which
may have comments, and its keys are the names of the flags:

  {"name": "n1", "join": ["10.0.0.1:7601", "10.0.0.2:7601", "10.0.0.3:7601"]}

A flag overrides the environment, and the environment overrides the file.

To form a cluster, start its nodes with the same --join and --bootstrap-expect, in any
order. Use the same command line whenever you start a node again: a node that already
belongs to a cluster ignores these two flags.

Prometheus can read metrics from /metrics on the admin port. To export traces or metrics,
set OpenTelemetry's variables, for example OTEL_EXPORTER_OTLP_ENDPOINT.

GOGC (default here: 200) and GOMEMLIMIT control how much memory coordd uses, as in every
Go program. With GOGC=200 it may use three times as much as its data need.`

const serveExample = `  # A single node with its data in ./coordd-data
  coordd

  # The same with a backup every 6 hours, of which it keeps the last 12
  coordd --backup-dir /var/backups/coordd --backup-interval 6h --backup-keep 12

  # Is it ready? If not, the answer says why.
  curl 'http://127.0.0.1:7602/readyz?verbose'

  # One of three nodes. The others have their own addresses in --listen-client and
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
			signal.Ignore(syscall.SIGPIPE) // the reader of the log may go away
			if err := cfg.Load(cmd.Flags(), environ); err != nil {
				return &usageError{err}
			}
			hangups := make(chan os.Signal, 1)
			signal.Notify(hangups, syscall.SIGHUP) // before the node starts, because SIGHUP would otherwise end the process
			defer signal.Stop(hangups)
			return node.Serve(cmd.Context(), cfg, hangups, cmd.ErrOrStderr())
		},
	}
	cfg.AddFlags(cmd.Flags())
	return cmd
}
