// Coordd runs a node of a coordination cluster. This package has the commands and the settings, and
// connects the parts that other packages implement.
//
//	main.go           commands, signals, exit codes
//	config.go         settings and their flags; validate.go and settings.go check and merge them
//	node.go           the life of a node: start, serve, stop
//	readiness.go      whether the node can be used, for /readyz and the log
//	singlecluster.go  nodes that formed a cluster by themselves before they were configured
//	raft.go, etcd.go  the engines that replicate the log
//	clientport.go     gRPC and JSON on the client port; admin.go has the admin port
//	redis.go          the port for Redis clients
//	dev.go            a whole cluster in one process
//	snapshot.go       a backup from the data of a stopped node
//
// # Invariants
//
//  1. node.runParts starts all parts of a node from top to bottom. Its deferred calls stop them in
//     the reverse order.
//  2. A setting comes from its flag, or else from the environment (COORDD_*), or else from the
//     --config file, or else from its default. All of them go through the same flag and the same
//     checks.
//  3. Without TLS, other machines can reach no port unless --insecure-allow-remote is set.
//  4. Only main ends the process, so that tests can run everything else.
//  5. The process always ends. If a stop hangs, the process ends after stopTimeout, and at a second
//     signal at once.
package main
