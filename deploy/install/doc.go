// Package install tests what `make packages` builds the way people install it: each test boots a small
// Debian with its own systemd, and runs the commands of docs/install.md in it.
//
// The machines are namespaces, so they need neither a network nor a hypervisor: each has its own
// processes, mounts, loopback and hostname, and disappears with its first process. The tests need root,
// debootstrap, and a Linux with cgroup2. `make test-packages` runs them.
//
// The clients for Go, Python and TypeScript need no machine: their tests install them in empty directories.
package install
