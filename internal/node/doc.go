// Package node runs one node of a cluster. It owns the configuration, the ports, readiness, engine selection,
// and the order in which components start and stop. The components themselves are implemented in other
// packages.
//
// To run a single node as a process, call [Serve]. Tests and programs that run several nodes use these steps
// instead:
//
//	ports, err := cfg.Listen()
//	n, err := node.New(cfg, ports, cfg.Logger(os.Stderr))
//	go func() { done <- n.Run(ctx) }()
//	<-n.Ready()
//
// The files, by subject:
//
//	config.go, flags.go   settings; settings.go merges them, validate.go checks them, reload.go reloads them
//	node.go               lifecycle: start, serve, shut down
//	service.go            running as a standalone process, systemd integration
//	readiness.go          readiness, for /readyz and the log
//	secondcluster.go      keeps a member without --join from forming a second cluster after losing its data
//	singlecluster.go      nodes that formed a single-node cluster before they were configured
//	engine.go             engine selection; raft.go and etcd*.go open the engines (build tag noetcd omits etcd)
//	damage.go             replaces a node whose data is damaged; datawatch.go notices a deleted data directory
//	ports.go, tls.go      listeners; clientport.go, peers.go, admin.go and redis.go serve one port each
//	debug*.go             process diagnostics for coordctl debug
//	backup.go             backups from a stopped node's data
//
// # Invariants
//
//  1. Node.runParts starts all components in order. Its deferred calls stop them in reverse order.
//  2. Flags take precedence over environment variables (COORDD_*), followed by the --config file and then the
//     defaults. Values from every source go through the same flag parsing and validation.
//  3. A port without TLS or without authentication must listen on loopback, unless --insecure-allow-remote is set.
//  4. [Node.Run] always returns after its context is cancelled. If shutdown hangs, Run stops waiting
//     after a timeout (stopTimeout).
//
// The package neither handles signals nor exits the process; cmd/coordd does both.
package node
