package capacity

// These are the amounts that serving a client counts against a memory limit. Each is half of the actual
// memory usage, because a limit leaves room for two copies of the state, whereas these exist only once.
const (
	ConnectionCost = 16 << 10
	TransportCost  = 4 << 10   // in addition to ConnectionCost, for a gRPC connection
	StreamCost     = 16 << 10  // a gRPC stream, a watch or a waiting unary call
	SubstreamCost  = 8 << 10   // a session on a multiplexed stream
	MapWatchCost   = 160 << 10 // in addition to StreamCost; a follower buffers up to five values for each watch that it forwards
)
