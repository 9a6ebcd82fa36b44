package console

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
)

// A slowServer takes a second for each call, and counts the changes.
type slowServer struct {
	grpc.ClientConnInterface
	changes atomic.Int64
}

func (s *slowServer) Invoke(ctx context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	if method != coordv1.SessionService_OpenSession_FullMethodName && method != coordv1.SessionService_CloseSession_FullMethodName {
		s.changes.Add(1)
	}
	time.Sleep(time.Second)
	return ctx.Err()
}

// A formUser sends requests to a console with one cookie.
type formUser struct {
	*Console
	cookie string
}

func newFormUser(server *slowServer) formUser {
	return formUser{New(Config{Conn: server, Logger: slog.New(slog.DiscardHandler), Serving: func() error { return nil }}), "coordd-console-=a"}
}

func (u formUser) request(ctx context.Context, method, path string, form url.Values) *http.Request {
	r := httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(form.Encode()))
	r.Header.Set("Cookie", u.cookie)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

func (u formUser) send(ctx context.Context, method, path string, form url.Values) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	u.ServeHTTP(w, u.request(ctx, method, path, form))
	return w
}

// newForm returns the values of a new form that suits every change.
func (u formUser) newForm() url.Values {
	user := u.guard.Identify(httptest.NewRecorder(), u.request(context.Background(), http.MethodGet, Path, nil))
	return url.Values{"csrf": {user.CSRFToken()}, "form": {strconv.FormatUint(u.forms.issue(), 10)}, "count": {"1"}}
}

// anyTarget is a query that suits every change.
const anyTarget = "?kind=lock&name=x&id=1&session=1&seq=1"

func TestEveryFormIsSubmittedOnce(t *testing.T) {
	for pattern := range new(Console).pages() {
		path, isForm := strings.CutPrefix(pattern, "POST ")
		if !isForm {
			continue
		}
		t.Run(strings.TrimPrefix(path, Path), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := new(slowServer)
				u := newFormUser(server)
				form := u.newForm()
				submit := func(form url.Values) string {
					w := u.send(t.Context(), http.MethodPost, path+anyTarget, form)
					result := u.send(t.Context(), http.MethodGet, w.Header().Get("Location"), nil)
					if w.Code != http.StatusSeeOther || result.Code != http.StatusOK {
						t.Errorf("the form has the status %d, and its result %d:\n%s", w.Code, result.Code, result.Body)
					}
					return result.Body.String()
				}

				// On a double click, the browser abandons the first request while its change is in progress.
				var first sync.WaitGroup
				ctx, abandon := context.WithCancel(t.Context())
				first.Go(func() { u.send(ctx, http.MethodPost, path+anyTarget, form) })
				synctest.Wait()
				abandon()
				result := submit(form)
				first.Wait()
				time.Sleep(time.Hour)
				if again := submit(form); again != result || server.changes.Load() != 1 {
					t.Errorf("%d changes; the first result was\n%s\nand a later one is\n%s", server.changes.Load(), result, again)
				}
				if submit(u.newForm()); server.changes.Load() != 2 {
					t.Error("a new form with the same values had no effect")
				}
			})
		})
	}
}

func TestForgottenFormsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = Path + "job" + anyTarget
		server := new(slowServer)
		u := newFormUser(server)
		oldest, unused := u.newForm(), u.newForm()
		result := u.send(t.Context(), http.MethodPost, path, oldest).Header().Get("Location")
		if w := (formUser{u.Console, "coordd-console-=b"}).send(t.Context(), http.MethodGet, result, nil); w.Code != http.StatusNotFound {
			t.Errorf("for another user, the result has the status %d", w.Code)
		}
		for range maxSubmissions {
			u.send(t.Context(), http.MethodPost, path, u.newForm())
		}
		if w := u.send(t.Context(), http.MethodGet, result, nil); w.Code != http.StatusNotFound || len(u.forms.byKey) != maxSubmissions {
			t.Errorf("the oldest result has the status %d, and %d are kept", w.Code, len(u.forms.byKey))
		}
		for _, id := range []string{oldest.Get("form"), "", "x", "999999", "99999999999999999999999"} {
			oldest.Set("form", id)
			if w := u.send(t.Context(), http.MethodPost, path, oldest); w.Code != http.StatusConflict {
				t.Errorf("the form %q has the status %d", id, w.Code)
			}
		}
		if u.send(t.Context(), http.MethodPost, path, unused); server.changes.Load() != maxSubmissions+2 {
			t.Errorf("%d changes, want one for each form", server.changes.Load())
		}
	})
}
