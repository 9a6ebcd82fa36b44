package main

import (
	"context"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// A row is a row of the database. Its version rises with each write.
type row struct {
	Value   string `json:"value"`
	Version int64  `json:"version"`
}

// A cache keeps rows of a database until the map of versions says that they have changed. It never
// returns a row that is older than the version it knows.
type cache struct {
	client   *client.Client
	versions *versions
	fills    *client.Flight[row]
	read     func(ctx context.Context, key string) (row, error)

	mu      sync.Mutex
	began   chan struct{}    // closed when all versions of the map are in known
	session client.SessionID // during which the cache gets all changes; "" while it may miss some
	known   map[string]int64 // the latest versions
	rows    map[string]row   // none is older than in known; empty while session is ""
}

func newCache(c *client.Client, p demo.Env, read func(context.Context, string) (row, error)) *cache {
	return &cache{
		client: c, versions: newVersions(c, p), read: read,
		// A process that needs a row a moment after the others gets it from the cluster too.
		fills: client.NewFlight[row](c, p.Object("fill"), client.WithKeep(10*time.Second)),
		began: make(chan struct{}), known: make(map[string]int64), rows: make(map[string]row),
	}
}

// start watches the versions until stop is called. It returns when the cache knows all of them, or
// when ctx ends.
func (s *cache) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() {
		for ctx.Err() == nil {
			s.follow(ctx)
			s.drop()
		}
	})
	select {
	case <-s.began:
	case <-ctx.Done():
	}
	return func() {
		cancel()
		following.Wait()
	}
}

// follow watches the versions until the session is lost or a change was missed.
//
// The watch itself would continue over an outage of any length. The session limits how long the
// cache can be without changes and not know it: at most until the lease ends.
func (s *cache) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// If the last session has ended, this call waits for the next one.
	if _, _, err := s.versions.of.LoadContext(ctx, "any"); err != nil {
		return
	}
	for e, err := range s.versions.of.Watch(ctx, 0) {
		switch {
		case err != nil:
			return // ctx has ended, or client.ErrSkipped
		case e.Type == client.EventSynced: // the cache knows all changes up to now
			session := s.client.Session()
			defer context.AfterFunc(session.Context(), cancel)()
			s.hears(session.ID)
		default:
			s.changed(e.Key, e.Value)
		}
	}
}

func (s *cache) hears(session client.SessionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session = session
	select {
	case <-s.began:
	default:
		close(s.began)
	}
}

func (s *cache) changed(key string, version int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[key] = max(s.known[key], version)
	if s.rows[key].Version < s.known[key] {
		delete(s.rows, key)
	}
}

// drop forgets all rows. The known versions stay valid.
func (s *cache) drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session = ""
	clear(s.rows)
}

// get returns a row, from memory if possible.
func (s *cache) get(ctx context.Context, key string) (row, error) {
	for {
		r, known, found, hearing := s.look(key)
		if found {
			return r, nil
		}
		read := s.fill
		if !hearing {
			read = s.fresh
		}
		r, err := read(ctx, key, known)
		if err != nil {
			return row{}, err
		}
		if s.keep(key, r) {
			return r, nil
		}
	}
}

// look returns what the cache has for a key. It compares the deadline of the session with the
// clock, because a process that was stopped can get here before it learns that its session has
// ended.
func (s *cache) look(key string) (r row, known int64, found, hearing bool) {
	session := s.client.Session()
	s.mu.Lock()
	defer s.mu.Unlock()
	hearing = s.session == session.ID && time.Now().Before(session.Deadline)
	r, found = s.rows[key]
	return r, s.known[key], found && hearing, hearing
}

// keep stores r for later calls. It returns false if the row has changed while it was read.
func (s *cache) keep(key string, r row) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Version < s.known[key] {
		return false
	}
	if s.session != "" {
		s.rows[key] = r
	}
	return true
}
