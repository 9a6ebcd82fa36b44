//go:build !linux

package hraft

import "os"

func syncData(f *os.File) error { return f.Sync() }
