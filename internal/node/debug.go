package node

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/server/redact"
	"coordd.dev/raftstore"
)

// maxFullStacks is the maximum number of goroutines in a full stack dump, which lists each goroutine separately with
// its wait time. A full dump stops the world, and the pause grows with the number of goroutines.
const maxFullStacks = 10_000

// debugFiles returns the function that CollectDebug calls to add diagnostic files about this process and its
// host. These files never include passwords, tokens, or the contents of the files that the settings refer to.
func (n *Node) debugFiles(metrics http.Handler) func(context.Context, *redact.Redactor, func(string, []byte) error) error {
	return func(ctx context.Context, r *redact.Redactor, add func(file string, data []byte) error) error {
		r.AddSecrets(n.secrets()...)
		for _, f := range []struct {
			name  string
			write func() []byte
		}{
			{"version.json", func() []byte { return asJSON(r, n.describeBuild()) }},
			{"settings.json", func() []byte { return asJSON(r, n.describeSettings()) }},
			{"readiness.txt", func() []byte { return []byte(r.Secrets(listChecks(n.health.checks()))) }},
			{"engine.json", func() []byte { return asJSON(r, n.describeEngine()) }},
			{"certificates.json", func() []byte { return asJSON(r, n.cfg.describeCertificates()) }},
			{"machine.json", func() []byte { return asJSON(r, describeMachine(n.cfg.DataDir)) }},
			{"metrics.txt", func() []byte { return []byte(r.Metrics(scrape(ctx, metrics))) }},
			{"log.txt", func() []byte { return n.recentLog.text(r) }},
			{"goroutines.txt", writeStacks},
			{"heap.pprof", writeHeap},
		} {
			if err := ctx.Err(); err != nil {
				return context.Cause(ctx)
			}
			if err := add(f.name, f.write()); err != nil {
				return err
			}
		}
		return nil
	}
}

func asJSON(r *redact.Redactor, v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		return []byte(err.Error() + "\n")
	}
	return []byte(r.Secrets(b.String()))
}

// secrets returns the secrets that this process knows, so that they can be redacted wherever they appear.
func (n *Node) secrets() (secrets []string) {
	if path := n.cfg.Etcd.PasswordFile; path != "" {
		if password, err := input.ReadFile(path); err == nil {
			secrets = append(secrets, string(password))
		}
	}
	for _, kv := range os.Environ() {
		key, value, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(key, "OTEL_") || !strings.HasSuffix(key, "_HEADERS") {
			continue
		}
		for header := range strings.SplitSeq(value, ",") {
			_, secret, _ := strings.Cut(header, "=")
			plain, err := url.PathUnescape(secret)
			if err != nil {
				plain = secret
			}
			secrets = append(secrets, secret, plain)
			if _, credentials, ok := strings.Cut(plain, " "); ok { // the part after "Bearer" or "Basic"
				secrets = append(secrets, credentials)
			}
		}
	}
	return secrets
}

type buildFacts struct {
	Version      string            `json:"version"`
	Go           string            `json:"go"`
	Platform     string            `json:"platform"`
	Settings     map[string]string `json:"build_settings"`
	Dependencies []string          `json:"dependencies"`
}

func (n *Node) describeBuild() buildFacts {
	f := buildFacts{Version: n.cfg.Version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, Settings: make(map[string]string)}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return f
	}
	for _, s := range info.Settings {
		f.Settings[s.Key] = s.Value
	}
	for _, d := range info.Deps {
		f.Dependencies = append(f.Dependencies, d.Path+" "+d.Version)
	}
	return f
}

type settingFacts struct {
	Flags       map[string]string `json:"flags"`       // effective values, from any source
	Environment map[string]string `json:"environment"` // variables that affect the process but are not coordd settings
}

// describeSettings returns the effective settings. Secrets are stored in files, and the settings contain only
// the paths of those files.
func (n *Node) describeSettings() settingFacts {
	s := settingFacts{Flags: make(map[string]string), Environment: make(map[string]string)}
	var c Config
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.AddFlags(flags)
	c = n.cfg // the flags point to c's fields, so they now report the node's settings
	flags.VisitAll(func(f *pflag.Flag) { s.Flags[f.Name] = f.Value.String() })
	delete(s.Flags, "config") // Config has no field for this flag
	for _, kv := range os.Environ() {
		key, value, _ := strings.Cut(kv, "=")
		switch {
		case isHarmlessVariable(key):
			s.Environment[key] = value
		case strings.HasPrefix(key, "OTEL_"), strings.HasSuffix(strings.ToUpper(key), "_PROXY"):
			s.Environment[key] = redact.Hidden
		}
	}
	return s
}

// isHarmlessVariable reports whether an environment variable is useful for debugging and safe to include. A variable is
// safe if a Redactor would detect any secret that its value might contain.
func isHarmlessVariable(key string) bool {
	if slices.Contains([]string{"GOGC", "GOMEMLIMIT", "GOMAXPROCS", "GODEBUG", "GOTRACEBACK", "NOTIFY_SOCKET"}, key) {
		return true
	}
	suffixes := []string{"_EXPORTER", "_ENDPOINT", "_PROTOCOL", "_SAMPLER", "_INTERVAL", "_TIMEOUT", "_DISABLED", "_COMPRESSION", "_INSECURE"}
	return strings.HasPrefix(key, "OTEL_") && slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(key, s) })
}

type engineFacts struct {
	Name    string             `json:"name"`
	State   raftstore.State    `json:"state"`
	Stats   raftstore.Stats    `json:"stats"`
	Members []raftstore.Member `json:"members"`
	Trouble string             `json:"trouble,omitempty"`
}

func (n *Node) describeEngine() engineFacts {
	e := *n.engine.Load() // the server is running, so the engine is open
	state, _ := e.State()
	f := engineFacts{Name: e.Name(), State: state, Stats: e.Stats(), Members: e.Members()}
	if err := e.Trouble(); err != nil {
		f.Trouble = err.Error()
	}
	return f
}

// scrape returns the metrics in the Prometheus text format.
func scrape(ctx context.Context, metrics http.Handler) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/metrics", http.NoBody)
	if err != nil {
		return err.Error() + "\n"
	}
	w := &responseBuffer{header: make(http.Header)}
	metrics.ServeHTTP(w, r)
	return w.String()
}

// A responseBuffer is an in-memory http.ResponseWriter.
type responseBuffer struct {
	bytes.Buffer
	header http.Header
}

func (b *responseBuffer) Header() http.Header { return b.header }
func (b *responseBuffer) WriteHeader(int)     {}

// writeStacks returns the stacks of all goroutines. Stacks show addresses, but not the contents of strings.
func writeStacks() []byte {
	style := 2 // one stack per goroutine
	if runtime.NumGoroutine() > maxFullStacks {
		style = 1 // identical stacks are grouped and counted
	}
	var b bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&b, style); err != nil {
		return []byte(err.Error() + "\n")
	}
	return b.Bytes()
}

// writeHeap returns the heap profile, which shows allocation sites and sizes but no data.
func writeHeap() []byte {
	var b bytes.Buffer
	if err := pprof.Lookup("heap").WriteTo(&b, 0); err != nil {
		return []byte(err.Error() + "\n")
	}
	return b.Bytes()
}
