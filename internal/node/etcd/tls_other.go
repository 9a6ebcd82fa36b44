//go:build !linux

package etcd

import "os"

// memoryFile returns nil, because only Linux can reopen an anonymous file.
func memoryFile() (*os.File, string) { return nil, "" }
