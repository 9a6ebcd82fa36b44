package capacity

// These constants are the costs of serving a client that count against a memory limit. Each is half of
// the actual memory usage, because a limit leaves room for two copies of the state, whereas this memory
// is never duplicated.
//
// BenchmarkServing in test/bench measures the heap and the stacks of a node with mutual TLS.
const (
	ConnectionCost = 16 << 10
	TransportCost  = 4 << 10  // in addition to ConnectionCost, for a gRPC connection
	StreamCost     = 12 << 10 // a gRPC stream other than a watch, or a waiting unary call
	SubstreamCost  = 4 << 10  // a session on a multiplexed stream

	// WatchCost includes one small response and a few queued changes. See package watchbuffer for the rest.
	WatchCost = 9 << 10
	RelayCost = 5 << 10  // in addition to WatchCost, on a follower that forwards the watch
	JSONCost  = 12 << 10 // in addition to WatchCost, for the text and the TLS record of a blocked write
)
