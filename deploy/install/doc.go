// Package install tests each way of installing coordd by running the commands of docs/install.md.
// `make test-packages` runs the tests.
//
// The tests of packages boot a small Debian with its own systemd. These machines are namespaces, so they need
// neither a network nor a hypervisor: each has its own processes, mounts, loopback and hostname, and disappears
// with its first process. They need root, mmdebstrap, and a Linux with cgroup2.
//
// The tests of make install, go install and the clients need no machine. They install into empty directories, from
// a git repository with the present files of the checkout. Go gets other modules from the module cache, and asks its
// proxy only for those that no build has downloaded yet.
package install
