// Command packages builds everything that people install, for `make packages`:
//
//   - packages for Debian and Ubuntu (.deb), and for Red Hat, Fedora and SUSE (.rpm)
//   - archives for Linux and macOS (.tar.gz)
//   - container images as archives, which need no registry
//   - a directory from which Go gets the module coordd.dev
//   - the clients for Python (.whl) and TypeScript (.tgz)
//   - SHA256SUMS with the checksums of all of them
//
// All have the same version, and the same commit always gives the same files: times come from the
// commit, and names are sorted. No container engine is needed. Only the clients for Python and TypeScript
// need packaging tools: flit_core and npm, which work on a copy of the sources.
//
// The directory files has what is added to the programs: the systemd unit, the configuration, and the
// scripts that run when a package is installed or removed.
package main
