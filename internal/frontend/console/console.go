package console

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/frontend/console/signin"
	"coordd.dev/internal/frontend/gateway"
	"coordd.dev/internal/server/rights"
)

// Path is the path prefix of all console pages.
const Path = "/console/"

const (
	maxFormBytes = 16 << 10
	ioTimeout    = 10 * time.Second // limits reading a form, and writing a page or an event
	readTimeout  = 5 * time.Second  // limits the API calls that load one page
)

const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Config configures a Console.
type Config struct {
	// Conn is a connection to this node's server. Calls on it use a context from gateway.OnBehalfOf.
	Conn grpc.ClientConnInterface
	// Serving returns why the node has no server at the moment, or nil. It must not block.
	Serving func() error

	NodeID, NodeName string
	Rights           *rights.Rights // nil: nobody has to sign in
	Logger           *slog.Logger

	// Hosts and InCertificate are as in [signin.Config].
	Hosts         []string
	InCertificate func(host string) bool
}

// A Console is an http.Handler for the paths below Path.
type Console struct {
	cfg       Config
	guard     *signin.Guard
	origins   *http.CrossOriginProtection
	mux       *http.ServeMux
	files     func() *files // parses the embedded files on first use
	streams   streamCounter
	forms     formLog
	overview  coordv1.OverviewServiceClient
	stopping  chan struct{}
	closeOnce sync.Once
}

// New returns a Console. Call EndStreams when its HTTP server shuts down.
func New(cfg Config) *Console {
	c := &Console{
		cfg: cfg, origins: http.NewCrossOriginProtection(), mux: http.NewServeMux(), files: sync.OnceValue(loadFiles),
		overview: coordv1.NewOverviewServiceClient(cfg.Conn), stopping: make(chan struct{}),
		guard: signin.New(signin.Config{
			Rights: cfg.Rights, Hosts: cfg.Hosts, InCertificate: cfg.InCertificate,
			CookieName: "coordd-console-" + cfg.NodeID, CookiePath: Path,
		}),
	}
	for pattern, p := range c.pages() {
		c.mux.Handle(pattern, c.handle(c.signedIn(p)))
	}
	c.mux.Handle("GET "+Path+"result", c.handle(c.showResult))
	c.mux.Handle("GET "+Path+"signin", c.handle(c.askToSignIn))
	c.mux.Handle("POST "+Path+"signin", c.handle(c.signIn))
	c.mux.Handle("POST "+Path+"signout", c.handle(c.signOut))
	c.mux.HandleFunc("GET "+Path+"static/{name}", c.serveStatic)
	c.mux.Handle("GET "+Path, c.handle(func(w http.ResponseWriter, r *http.Request, v *view) {
		c.writeProblem(w, r, v, &problem{http.StatusNotFound, "Page not found", "Choose a page from the menu."})
	}))
	return c
}

// A page describes a route that requires the user to be signed in.
type page struct {
	template string
	title    string // the default title, which load may replace
	menu     string // path of the page's menu item, relative to Path
	live     bool   // the page is updated through an event stream
	load     func(context.Context, *view) error
}

// pages returns all pages, keyed by their http.ServeMux pattern.
func (c *Console) pages() map[string]page {
	const get, post = "GET " + Path, "POST " + Path
	return map[string]page{
		get + "{$}":      {"objects", "Objects in use", "", true, c.loadObjects},
		get + "object":   {"object", "Object", "", true, c.loadObject},
		get + "graph":    {"graph", "Who waits for whom", "graph", true, c.loadGraph},
		get + "limiters": {"limiters", "Limiters", "limiters", true, c.loadLimiters},
		get + "queues":   {"queues", "Queues", "queues", true, c.loadQueues},
		get + "jobs":     {"jobs", "Jobs", "queues", true, c.loadJobs},
		get + "sessions": {"sessions", "Sessions", "sessions", true, c.loadSessions},
		get + "session":  {"session", "Session", "sessions", true, c.loadSession},
		get + "usage":    {"usage", "Usage", "usage", false, c.loadUsage},
		get + "members":  {"members", "Members", "members", true, c.loadMembers},
		get + "activity": {"activity", "The last hour", "activity", true, c.loadActivity},

		get + "revoke":   {"revoke", "Revoke this session?", "sessions", false, c.askToRevoke},
		post + "revoke":  {"done", "Revoke a session", "sessions", false, c.revoke},
		get + "release":  {"release", "Release this hold?", "", false, c.askToRelease},
		post + "release": {"done", "Release a hold", "", false, c.release},
		get + "redrive":  {"redrive", "Send dead letters back?", "queues", false, c.askToRedrive},
		post + "redrive": {"done", "Send dead letters back", "queues", false, c.redrive},
		get + "letter":   {"letter", "Dead letter", "queues", false, c.loadLetter},
		post + "letter":  {"done", "Send a dead letter back", "queues", false, c.redriveLetter},
		get + "job":      {"job", "Job", "queues", false, c.loadJob},
		post + "job":     {"done", "Remove a job", "queues", false, c.removeJob},
	}
}

// EndStreams ends all event streams, which would keep an HTTP server from shutting down.
func (c *Console) EndStreams() { c.closeOnce.Do(func() { close(c.stopping) }) }

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", securityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	// Set the deadline before any request is rejected, because the server drains the body even of a rejected request.
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	if r.ContentLength != 0 {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(ioTimeout))
	}
	switch {
	// With DNS rebinding, another site can read this response, so it must not reveal anything about the node.
	case !c.guard.AllowsHost(r.Host):
		http.Error(w, "The console does not accept this host name. Use the node's IP address, or add the name to coordd --console-hosts.",
			http.StatusForbidden)
	case c.origins.Check(r) != nil:
		http.Error(w, "This form was submitted from another origin, so nothing was done. Open the console directly.", http.StatusForbidden)
	default:
		c.mux.ServeHTTP(w, r)
	}
}

// A handler serves a request whose sender has been identified and whose form has been parsed.
type handler func(http.ResponseWriter, *http.Request, *view)

// handle identifies the sender of a request, and checks the CSRF token of a form.
func (c *Console) handle(next handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := &view{NodeName: c.cfg.NodeName, User: c.guard.Identify(w, r), rights: c.cfg.Rights, path: r.URL.Path, input: r.URL.Query(), from: r.RemoteAddr}
		if !utf8.ValidString(fmt.Sprint(v.input)) { // protobuf strings must be valid UTF-8
			c.writeProblem(w, r, v, badInput("The URL contains invalid UTF-8. Copy it again."))
			return
		}
		if r.Method == http.MethodPost {
			r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
			if err := r.ParseForm(); err != nil {
				c.writeProblem(w, r, v, badInput("The form is too large or malformed, so nothing was done. Go back and submit it again."))
				return
			}
			_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // otherwise the deadline would cancel a slow change
			v.form = r.PostForm
			if !v.User.HasCSRFToken(v.form.Get("csrf")) {
				c.refuseForm(w, r, v)
				return
			}
		}
		next(w, r, v)
	})
}

// refuseForm responds to a form that lacks the user's CSRF token. Signing in or out changes that token, so the second
// request of a double click can arrive here. If it asks for what is already the case, it leads where the first one did.
func (c *Console) refuseForm(w http.ResponseWriter, r *http.Request, v *view) {
	switch {
	case v.path == Path+"signin" && v.User.SignedInWith(v.formToken()):
		http.Redirect(w, r, v.Next(), http.StatusSeeOther)
	case v.path == Path+"signout" && c.cfg.Rights != nil && v.User.Token == "":
		http.Redirect(w, r, Path+"signin", http.StatusSeeOther)
	default:
		c.writeProblem(w, r, v, &problem{http.StatusForbidden, "Nothing was done",
			"The form is out of date, or does not come from this node's console. Allow cookies, go back, reload the page and try again."})
	}
}

// signedIn returns a handler that serves a page or its event stream, or submits its form. Users who are not signed in
// are redirected to the sign-in form.
func (c *Console) signedIn(p page) handler {
	return func(w http.ResponseWriter, r *http.Request, v *view) {
		v.Title, v.Live, v.menu = p.title, p.live, p.menu
		switch {
		case p.live && r.Method == http.MethodGet && r.Header.Get("Accept") == eventStream:
			c.serveEvents(w, r, v, p)
		case v.User.Check() != nil:
			next := r.URL.RequestURI() // after a POST, this leads back to the confirmation page
			http.Redirect(w, r, Path+"signin?"+url.Values{"next": {next}}.Encode(), http.StatusSeeOther)
		case r.Method == http.MethodPost:
			c.submit(w, r, v, p)
		default:
			v.SignedIn, v.FormID = true, c.forms.issue()
			c.load(r, v, p)
			c.write(w, r, v, p.template)
		}
	}
}

// load fills a view with the content of a page, or with a problem.
func (c *Console) load(r *http.Request, v *view, p page) {
	if err := c.cfg.Serving(); err != nil {
		v.Problem = &problem{http.StatusServiceUnavailable, "This node is unavailable", fmt.Sprintf("Reason: %v. Wait, or open the console on another node.", err)}
		return
	}
	ctx := gateway.OnBehalfOf(r, v.User.Token)
	if r.Method == http.MethodPost {
		// A browser abandons the first request of a double click, which must not interrupt the change.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		defer cancel()
		v.Problem = problemOfChange(p.load(ctx, v))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	status, err := coordv1.NewClusterServiceClient(c.cfg.Conn).Status(ctx, &coordv1.StatusRequest{})
	if err == nil {
		v.Cluster = summarize(status)
		err = p.load(ctx, v)
	}
	v.Problem = problemOf(err)
}
