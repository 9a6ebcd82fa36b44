package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// A backup leaves three quarters of the time to clients, but only if there are any.
func TestBackupPausesOnlyForClients(t *testing.T) {
	for step, want := range map[uint64]time.Duration{0: 100 * saveSlice, 1: 400 * saveSlice} {
		synctest.Test(t, func(t *testing.T) {
			began, index := time.Now(), uint64(0)
			w := &snapshotWriter{ctx: t.Context(), since: began, send: func([]byte) error { return nil }, index: func() uint64 { return index }}
			for range 400 {
				time.Sleep(saveSlice / 4) // encoding
				index += step
				if _, err := w.Write(nil); err != nil {
					t.Fatal(err)
				}
			}
			if got := time.Since(began); got != want {
				t.Errorf("with %d entries per write, the backup took %v, want %v", step, got, want)
			}
		})
	}
}
