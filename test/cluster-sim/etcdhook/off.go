//go:build !etcdhook

package etcdhook

// Install sets the hooks for all etcd members in the program. It reports whether the program was built with the patches.
func Install(Hooks) bool { return false }
