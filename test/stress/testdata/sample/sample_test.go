// Package sample has a test for each outcome that stress must recognize.
package sample

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"
)

var (
	calls  int
	leaked bool
)

func TestMain(m *testing.M) {
	if m.Run(); leaked {
		fmt.Println("leak found")
		os.Exit(1)
	}
}

func TestPasses(t *testing.T) { fmt.Println("--- FAIL: TestPasses (0.00s)") }
func TestSkips(t *testing.T)  { t.Skip() }
func TestLeaks(t *testing.T)  { leaked = true }
func TestHangs(t *testing.T)  { time.Sleep(time.Hour) }

func TestCrashes(t *testing.T) {
	go panic("crash")
	time.Sleep(time.Hour)
}

func TestNeedsThreads(t *testing.T) {
	if runtime.GOMAXPROCS(0) == 1 {
		t.Error("one thread")
	}
}

func TestAlternates(t *testing.T) {
	t.Parallel()
	calls++
	t.Run("subtest", func(t *testing.T) {
		if calls%2 == 0 {
			t.Error("call", calls)
		}
	})
}
