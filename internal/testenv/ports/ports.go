// Package ports reserves loopback ports for servers that are restarted during a test.
//
// A server owns an ephemeral port (":0") only while it is listening. During a restart, the operating
// system may assign the port to another server or an outgoing connection. Reserved ports avoid this
// problem:
//
//   - They are below the ephemeral port range, which starts at 32768 on Linux.
//   - They are allocated in blocks that never overlap, even across processes. To claim a block, a
//     process listens on the block's first port. That port is not used for anything else.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

const (
	firstPort = 20000
	lastPort  = 31999
	blockSize = 16 // includes the first port, on which Block.guard listens to reserve the block
	numBlocks = (lastPort + 1 - firstPort) / blockSize

	// MaxPorts is the maximum number of ports that Reserve returns.
	MaxPorts = blockSize - 1
)

// A Block is a set of ports on 127.0.0.1 that are reserved until Close is called.
type Block struct {
	guard     net.Listener // listens on the first port
	addresses []string
}

// Reserve reserves n unused ports. n must be between 1 and MaxPorts.
func Reserve(n int) (*Block, error) {
	if n < 1 || n > MaxPorts {
		return nil, fmt.Errorf("reserve %d ports: the number must be from 1 to %d", n, MaxPorts)
	}
	var errs []error
	for _, block := range rand.Perm(numBlocks) {
		b, err := reserveBlock(firstPort+block*blockSize, n)
		if err == nil {
			return b, nil
		}
		if errs = append(errs, err); len(errs) == 100 {
			break // busy ports alone would not cause this many failures
		}
	}
	return nil, fmt.Errorf("reserve ports: %w", errors.Join(errs...))
}

// reserveBlock reserves n ports in the block that starts at first. It fails if any of them is in use.
func reserveBlock(first, n int) (*Block, error) {
	guard, err := net.Listen("tcp", loopback(first))
	if err != nil {
		return nil, err
	}
	b := &Block{guard: guard}
	for port := first + 1; port <= first+n; port++ {
		l, err := net.Listen("tcp", loopback(port))
		if err == nil {
			err = l.Close()
		}
		if err != nil {
			return nil, errors.Join(err, b.Close())
		}
		b.addresses = append(b.addresses, loopback(port))
	}
	return b, nil
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// Addresses returns the ports of the block, each as host:port.
func (b *Block) Addresses() []string { return b.addresses }

// Close releases the ports. Servers that listen on them must be stopped first.
func (b *Block) Close() error {
	if err := b.guard.Close(); err != nil {
		return fmt.Errorf("release ports: %w", err)
	}
	return nil
}
