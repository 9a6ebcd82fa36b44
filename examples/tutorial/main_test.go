package main

import (
	"errors"
	"math"
	"path/filepath"
	"testing"
	"testing/synctest"

	"coordd.dev/coordtest"
)

func TestLateWriteIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		first, second := cluster.Dial(), cluster.Dial()
		a := account(filepath.Join(t.TempDir(), "account"))

		err := deposit(t.Context(), first, a, 10, func(int) {
			cluster.Pause(first) // between its read and its write
			if err := deposit(t.Context(), second, a, 5, func(int) {}); err != nil {
				t.Error(err)
			}
		})
		if !errors.Is(err, errStale) {
			t.Errorf("the late deposit returned %v, want %v", err, errStale)
		}
		if balance, err := a.read(math.MaxInt64); balance != 5 {
			t.Errorf("the balance is %d (error: %v), want 5", balance, err)
		}
	})
}
