// Package node runs one node of a cluster. It owns the settings, the order in which the parts of a node start
// and stop, the ports, readiness, and the choice of the engine. Other packages implement the parts.
//
// A program that is one node calls [Serve]. A test, or a program with several nodes, takes these steps:
//
//	ports, err := cfg.Listen()
//	n, err := node.New(cfg, ports, cfg.Logger(os.Stderr))
//	go func() { ended <- n.Run(ctx) }()
//	<-n.Ready()
//
// The files, by subject:
//
//	config.go, flags.go   the settings; settings.go merges them, validate.go checks them, reload.go reads them again
//	node.go               the life of a node: start, serve, stop
//	service.go            a node as a process of its own, under systemd
//	readiness.go          whether the node can be used, for /readyz and the log
//	singlecluster.go      nodes that formed a cluster by themselves before they were configured
//	engine.go             the choice of the engine; raft.go and etcd*.go open one, and the build tag noetcd leaves etcd out
//	ports.go, tls.go      the listeners; clientport.go, peers.go, admin.go and redis.go serve one port each
//	debug*.go             what coordctl debug collects about the process
//	backup.go             a backup from the data of a stopped node
//
// # Invariants
//
//  1. Node.runParts starts all parts of a node from top to bottom. Its deferred calls stop them in
//     the reverse order.
//  2. A setting comes from its flag, or else from the environment (COORDD_*), or else from the
//     --config file, or else from its default. All of them go through the same flag and the same
//     checks.
//  3. Without TLS, valid settings let other machines reach no port unless --insecure-allow-remote is set.
//  4. [Node.Run] always returns once its context has ended. If the stop hangs, it returns after stopTimeout.
//
// The package neither handles signals nor ends the process; cmd/coordd does both.
package node
