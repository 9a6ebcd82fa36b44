package console

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// This file makes confirmation forms idempotent. Each form carries an id from the page that showed it. The first POST
// with that id and the same values performs the change, and it and every later one redirect to the stored result.

// maxSubmissions is the number of results that a node keeps.
const maxSubmissions = 1024

// A submission is a form that has been submitted.
type submission struct {
	key    string // a hash of the form's URL and values
	formID uint64
	owner  string // the CSRF token of the user
	at     time.Time

	done   chan struct{} // closed when result is set
	result view          // only the fields that the result page shows
}

// A formLog issues the ids of forms, and remembers the latest submissions. The zero value is ready to use.
//
// It does not have to survive a restart, because a restart also invalidates the CSRF token of every form.
type formLog struct {
	mu        sync.Mutex
	issued    uint64 // the latest id
	forgotten uint64 // the highest id of an evicted submission; a form up to this id may have been submitted before
	byKey     map[string]*submission
	order     []*submission // oldest first
}

// issue returns the id for a new form.
func (l *formLog) issue() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.issued++
	return l.issued
}

// add records a submission, and reports whether it is the first with its key. It returns a problem if it cannot tell.
func (l *formLog) add(s *submission) (first bool, refusal *problem) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byKey[s.key] != nil {
		return false, nil
	}
	if s.formID <= l.forgotten || s.formID > l.issued {
		return false, &problem{http.StatusConflict, "Nothing was done",
			"The form is out of date, and may have been submitted before. Go back, reload the page and check the current state."}
	}
	if len(l.order) == maxSubmissions {
		delete(l.byKey, l.order[0].key)
		l.forgotten, l.order = max(l.forgotten, l.order[0].formID), l.order[1:]
	}
	if l.byKey == nil {
		l.byKey = map[string]*submission{}
	}
	l.byKey[s.key], l.order = s, append(l.order, s)
	return true, nil
}

// find returns the submission with a key, or nil.
func (l *formLog) find(key string) *submission {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byKey[key]
}

// submit performs the change that a form asks for, unless the form has been submitted before. It then redirects to
// the result.
func (c *Console) submit(w http.ResponseWriter, r *http.Request, v *view, p page) {
	id, _ := strconv.ParseUint(v.form.Get("form"), 10, 64) // add refuses the value that results from an error
	s := &submission{
		key:    fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q", v.URL(), v.form.Encode()))),
		formID: id, owner: v.User.CSRFToken(), at: time.Now(), done: make(chan struct{}),
	}
	first, refusal := c.forms.add(s)
	if refusal != nil {
		c.writeProblem(w, r, v, refusal)
		return
	}
	if first {
		defer close(s.done)
		c.load(r, v, p)
		s.result = view{Title: v.Title, Content: v.Content, Problem: v.Problem, menu: v.menu}
	}
	http.Redirect(w, r, pageURL("result", "of", s.key), http.StatusSeeOther)
}

// showResult shows the result of a form to the user who submitted it. If the change is still in progress, it waits.
func (c *Console) showResult(w http.ResponseWriter, r *http.Request, v *view) {
	s := c.forms.find(v.input.Get("of"))
	if s == nil || !v.User.HasCSRFToken(s.owner) || v.User.Check() != nil {
		c.writeProblem(w, r, v, &problem{http.StatusNotFound, "This result is no longer available", "Check the current state before you repeat the change."})
		return
	}
	select {
	case <-s.done:
	case <-r.Context().Done():
		return
	}
	v.Title, v.Content, v.Problem, v.menu = s.result.Title, s.result.Content, s.result.Problem, s.result.menu
	v.SignedIn, v.Submitted = true, clockTime(s.at)
	c.write(w, r, v, "done")
}
