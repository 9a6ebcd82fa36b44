package buffers

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// UseSmall replaces gRPC's buffer pool, which rounds every message over 32 KiB up to 1 MiB. With that pool, sending one
// large value to a thousand watches takes a gigabyte, and clearing the buffers slows down a backup. Call UseSmall before
// the process uses gRPC.
func UseSmall() {
	sizes := []int{256}
	for _, kib := range []int{2, 4, 8, 16, 24, 32, 40, 48, 56, 64, 72, 128, 256, 512, 1024} { // small steps up to core.MaxValue
		sizes = append(sizes, kib<<10)
	}
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(sizes...))
}
