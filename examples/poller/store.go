package main

import (
	"context"
	"fmt"
	"sync"

	"coordd.dev/client"
	"coordd.dev/client/fence"
)

// A request is a read or a write of the store.
type request struct {
	Tenant string
	Term   client.Token
	Page   int // for a write; the first page is 1
}

// A store stands for a database. It checks nothing but terms, so that audit shows what they achieve. Give a
// real table a unique key too: a term does not stop an owner from repeating a write that has timed out.
type store struct {
	mu    sync.Mutex
	terms fence.Guard
	pages map[string][]request // the accepted writes of each tenant
	saved chan struct{}        // closed at the next write
}

func newStore() *store { return &store{pages: map[string][]request{}, saved: make(chan struct{})} }

// last returns the number of the tenant's last page, and refuses earlier terms from now on.
func (s *store) last(_ context.Context, r request) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pages[r.Tenant]), s.terms.Check(r.Tenant, r.Term)
}

// save appends a page, and returns how many the tenant has.
func (s *store) save(_ context.Context, r request) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.terms.Check(r.Tenant, r.Term); err != nil {
		return 0, err
	}
	s.pages[r.Tenant] = append(s.pages[r.Tenant], r)
	close(s.saved)
	s.saved = make(chan struct{})
	return len(s.pages[r.Tenant]), nil
}

// await waits until the tenant gets a further page, with this term or a later one.
func (s *store) await(ctx context.Context, tenant string, term client.Token) error {
	for before := -1; ; {
		s.mu.Lock()
		pages, saved := s.pages[tenant], s.saved
		s.mu.Unlock()
		if before < 0 {
			before = len(pages)
		}
		if len(pages) > before && pages[len(pages)-1].Term >= term {
			return nil
		}
		select {
		case <-saved:
		case <-ctx.Done():
			return fmt.Errorf("wait for a poll of %s: %w", tenant, context.Cause(ctx))
		}
	}
}

// audit returns an error if a page is missing or was stored twice.
func (s *store) audit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for tenant, pages := range s.pages {
		for i, r := range pages {
			if r.Page != i+1 {
				return fmt.Errorf("%s has page %d after page %d", tenant, r.Page, i)
			}
		}
	}
	return nil
}
