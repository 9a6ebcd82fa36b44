// Package etcdhook connects etcd to a simulated network and disk, so that it can run in a testing/synctest bubble.
// The hooks exist only in a program that was built with the patches of package patch.
package etcdhook
