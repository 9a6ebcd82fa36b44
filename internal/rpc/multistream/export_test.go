package multistream

// NumStreams returns the number of streams that have not ended.
func (l *Link) NumStreams() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.streams)
}
