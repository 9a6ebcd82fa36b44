// Package buffers configures gRPC's buffer pool, which is shared by the whole process. Only commands may use it.
package buffers
