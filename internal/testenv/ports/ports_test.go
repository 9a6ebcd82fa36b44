package ports

import (
	"net"
	"testing"

	"coordd.dev/internal/testenv"
)

func reserve(t *testing.T, n int) *Block {
	t.Helper()
	b, err := Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func TestBlocksShareNoPort(t *testing.T) {
	testenv.System(t)
	seen := map[string]bool{}
	for range 20 {
		b := reserve(t, MaxPorts)
		if len(b.Addresses()) != MaxPorts {
			t.Errorf("%d addresses, want %d", len(b.Addresses()), MaxPorts)
		}
		for _, addr := range b.Addresses() {
			if seen[addr] {
				t.Errorf("two blocks have the port %s", addr)
			}
			seen[addr] = true
		}
	}
}

func TestReservedBlockIsNotReservedAgain(t *testing.T) {
	testenv.System(t)
	b := reserve(t, 2)
	first := b.guard.Addr().(*net.TCPAddr).Port
	if _, err := reserveBlock(first, 2); err == nil {
		t.Error("a reserved block was reserved again")
	}
}

func TestBlockWithPortInUseIsNotReserved(t *testing.T) {
	testenv.System(t)
	b, err := Reserve(2)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", b.Addresses()[1])
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	first := b.guard.Addr().(*net.TCPAddr).Port
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := reserveBlock(first, 2); err == nil {
		t.Error("a block was reserved although a server listens on one of its ports")
	}
}

func TestInvalidNumberOfPorts(t *testing.T) {
	for _, n := range []int{-1, 0, MaxPorts + 1} {
		if _, err := Reserve(n); err == nil {
			t.Errorf("%d ports were reserved", n)
		}
	}
}
