package capacity

// These constants are the costs of serving a client, in bytes charged against a memory limit. A limit sets aside two
// bytes of memory for each byte charged, to leave room for a second copy of the state. The memory used for serving is
// never copied, so each constant is half of the actual usage.
//
// BenchmarkServing in test/bench measures the actual heap and stack usage of a node with mutual TLS.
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
