// Package install tests each installation method by running the commands in docs/install.md. Run the tests with `make
// test-packages`.
//
// The package tests boot minimal Debian machines that run systemd. Each machine is a set of Linux namespaces, so no
// network or hypervisor is required. A machine has its own processes, mounts, loopback interface and hostname, and
// disappears when its init process exits. These tests require root, mmdebstrap and cgroup2.
//
// The tests for make install, go install and the clients run directly on the host. They copy the working tree into a
// git repository and install from there into empty directories. Go reads dependencies from the module cache and
// downloads only those that are missing.
package install
