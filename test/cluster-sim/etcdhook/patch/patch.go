package patch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"coordd.dev/test/overlay"
)

// Tag is the build tag of programs that are built in a [Workspace].
const Tag = "etcdhook"

// patches returns the edits for each module.
func patches() map[string][]overlay.Edit {
	const transport, fdatasync = "transport/transport.go", "func Fdatasync(f *os.File) error {"
	const server = "etcdserver/server.go"
	after := func(file, old, text string) overlay.Edit { return overlay.Edit{File: file, Old: old, New: old + text} }
	return map[string][]overlay.Edit{
		"go.etcd.io/etcd/client/pkg/v3": {
			{File: transport, Old: "type unixTransport ", New: "var DialHook func(context.Context, string) (net.Conn, error)\ntype unixTransport "},
			{File: transport, Old: "\tdialer := &net.Dialer{", New: `
				t.Proxy, t.DialContext = nil, withTimeouts(func(ctx context.Context, _, address string) (net.Conn, error) {
					ctx, cancel := context.WithTimeout(ctx, dialtimeoutd)
					defer cancel()
					return DialHook(ctx, address)
				}, rdtimeoutd, wtimeoutd)
				dialer := &net.Dialer{`},
			{File: "fileutil/sync_" + runtime.GOOS + ".go", Old: fdatasync, New: "var SyncHook func()\n" + fdatasync + " SyncHook(); return nil"},
		},
		"go.etcd.io/etcd/client/v3": {
			// Virtual time stands still while a goroutine waits for a channel that was made outside the bubble.
			{File: "watch.go", Old: "valCtxCh = make(chan struct{})", New: "valCtxCh chan struct{}"},
		},
		"go.etcd.io/etcd/pkg/v3": {
			// A joining member resolves the peer URLs to compare them. The simulated network has only names.
			after("netutil/netutil.go", "func resolveURL(ctx context.Context, lg *zap.Logger, u url.URL) (string, error) {", "return u.Host, nil"),
		},
		"go.etcd.io/etcd/server/v3": {
			{File: server, Old: "type EtcdServer struct", New: `var ConfigureHook func(*config.ServerConfig)
				var ReconfiguredHook func(*EtcdServer, uint64)
				type EtcdServer struct`},
			after(server, "func NewServer(cfg config.ServerConfig) (srv *EtcdServer, err error) {", "ConfigureHook(&cfg)"),
			after(server, "shouldStop = shouldStop || removedSelf", "; ReconfiguredHook(s, e.GetIndex())"),
			after(server, `lg.Info("restored cluster configuration")`, "; ReconfiguredHook(s, toApply.snapshot.Metadata.GetIndex())"),

			// Prefaulting would fill the holes of the database file, which is copied whenever a member is killed.
			{File: "storage/backend/config_linux.go", Old: "syscall.MAP_POPULATE,", New: "0 * syscall.MAP_POPULATE,"},

			// Each log segment and connection allocates one of these buffers. A message that does not fit gets its own.
			{File: "storage/wal/encoder.go", Old: "1024*1024", New: "4096"},
			{File: "etcdserver/api/rafthttp/msgappv2_codec.go", Old: "msgAppV2BufSize = 1024 * 1024", New: "msgAppV2BufSize = 4096"},
		},
	}
}

// Workspace writes patched copies of etcd's modules to dir. It returns the value for GOWORK that builds the checkout at
// root with them. With -trimpath, the build cache does not depend on dir.
func Workspace(ctx context.Context, root, dir string) (string, error) {
	work, err := listModules(ctx, root, "go {{.GoVersion}}", "coordd.dev")
	if err != nil {
		return "", err
	}
	uses, err := listModules(ctx, root, `use {{printf "%q" .Dir}}`)
	if err != nil {
		return "", err
	}
	work += "\n" + uses + "\n"
	for module, edits := range patches() {
		if err := copyModule(ctx, root, module, filepath.Join(dir, module), edits); err != nil {
			return "", fmt.Errorf("patch %s: %w", module, err)
		}
		work += fmt.Sprintf("replace %s => ./%[1]s\n", module)
	}
	file := filepath.Join(dir, "go.work")
	return file, os.WriteFile(file, []byte(work), 0o600)
}

func copyModule(ctx context.Context, root, module, to string, edits []overlay.Edit) error {
	if out, err := exec.CommandContext(ctx, "go", "-C", root, "mod", "download", module).CombinedOutput(); err != nil {
		return fmt.Errorf("download: %w: %s", err, out)
	}
	from, err := listModules(ctx, root, "{{.Dir}}", module)
	if err != nil {
		return err
	}
	texts, err := overlay.Apply(from, edits)
	if err != nil {
		return fmt.Errorf("%w; update test/cluster-sim/etcdhook/patch for this version of etcd", err)
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return err
	}
	for file, text := range texts {
		if err := os.WriteFile(filepath.Join(to, file), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}

func listModules(ctx context.Context, root, format string, modules ...string) (string, error) {
	list := exec.CommandContext(ctx, "go", append([]string{"-C", root, "list", "-m", "-f", format}, modules...)...)
	var stderr strings.Builder
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("list modules: %w: %s", err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
