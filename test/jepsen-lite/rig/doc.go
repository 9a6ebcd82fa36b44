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
// The virtual switch injects all network faults itself instead of using netem, so a single seed
// controls them all. If namespaces are unavailable, the hosts use the loopback interface and
// communicate through TCP proxies, which support fewer fault types.
//
// To inject clock skew, build the programs with ClockEdits and give each process a Clock.
//
// Invariants:
//
//  1. Child processes, mounts and networks are cleaned up when this process exits, even if it is
//     killed. Without namespaces, the guarantee applies only to child processes, and only on Linux.
//  2. No packet leaves the machine, because the namespaces have no external interface.
//  3. Faults never affect the harness's own links, so it can query a node's status during a
//     partition.
package rig
