// Package rig provides the machines and the network on which jepsen-lite runs real coordd processes
// and clients, and injects faults into the network and the clocks.
//
//	code, done, err := rig.Isolate() // first in main; if done, exit with code
//	network := rig.New(rig.Config{Seed: seed})
//	host, err := network.Host("n1")  // one for each node, one for each client process
//	cluster := daemons.NewFromConfigs(binary, dir, []daemons.NodeConfig{host.NodeConfig(data), ...})
//	network.Set(rig.Rule{Loss: 1}, rig.Between(minority, majority)...) // a partition
//	network.Heal()
//
// Each host has a network namespace with one TUN device. A switch in this process forwards the
// packets from device to device, and applies the rule of each link:
//
//	host n1, rig0 ---+                 +--- rig0, host n2
//	                 |-- switch -------|
//	this process  ---+  (drop, delay,  +--- rig0, host n3
//	                     duplicate)
//
// Injecting all network faults in the switch lets a single seed control them and avoids a dependency
// on netem. If namespaces are unavailable, hosts run on loopback behind TCP proxies, which support
// fewer fault types.
//
// To inject clock skew, build the programs with ClockEdits and give each process a Clock.
//
// Invariants:
//
//  1. No child process, mount or network outlives this process, however it exits. Without namespaces,
//     this is guaranteed only for child processes on Linux.
//  2. No packet leaves the machine, because the namespaces have no external interface.
//  3. Faults never affect the harness's own links, so it can query a node's status during a
//     partition.
package rig
