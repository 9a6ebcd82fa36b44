package main

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
)

// After SIGTERM a node stops in an orderly way.
func TestSIGTERMStopsNode(t *testing.T) {
	log := new(testenv.Log)
	stop := startDaemon(t, log, []string{"COORDD_SERVICE_HOST=10.0.0.1", "COORDD_LOG_FORMAT=json"}, "--name", "n1")
	log.Await(t, `"msg":"ready"`)
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	for _, want := range []string{"COORDD_SERVICE_HOST is not a coordd setting", `"msg":"stopped"`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log does not contain %s:\n%s", want, log)
		}
	}
}

// SIGHUP does not end a node. It opens the audit log again, if there is one.
func TestSIGHUPReopensAuditLog(t *testing.T) {
	for _, audited := range []bool{false, true} {
		log, path := new(testenv.Log), filepath.Join(t.TempDir(), "audit.log")
		var args []string
		if audited {
			args = []string{"--audit-log", path}
		}
		stop := startDaemon(t, log, nil, args...)
		log.Await(t, "msg=ready")
		if audited {
			if err := os.Rename(path, path+".1"); err != nil {
				t.Fatal(err)
			}
		}
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		log.Await(t, "SIGHUP: reopened the audit log")
		if _, err := os.Stat(path); (err == nil) != audited {
			t.Errorf("with an audit log %v: %v", audited, err)
		}
		if code := stop(); code != 0 || !strings.Contains(log.String(), "msg=stopped") {
			t.Errorf("exit code %d:\n%s", code, log)
		}
	}
}

// A notifySocket receives what a node tells systemd.
type notifySocket struct{ conn *net.UnixConn }

func listenForNotifications(t *testing.T) notifySocket {
	t.Helper()
	testenv.System(t)
	dir, err := os.MkdirTemp("", "notify") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "socket")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	return notifySocket{conn}
}

// await returns all messages up to the first one that contains the text.
func (s notifySocket) await(t *testing.T, text string) string {
	t.Helper()
	if err := s.conn.SetReadDeadline(time.Now().Add(testenv.Patience)); err != nil {
		t.Fatal(err)
	}
	all, buffer := "", make([]byte, 64<<10)
	for {
		n, err := s.conn.Read(buffer)
		if err != nil {
			t.Fatalf("no message contains %q: %v\n%s", text, err, all)
		}
		all += string(buffer[:n]) + "\n"
		if strings.Contains(string(buffer[:n]), text) {
			return all
		}
	}
}

// On the first machine of a new cluster, systemctl start returns while the node waits for the others, and
// systemctl status says so.
func TestFirstNodeOfClusterCountsAsStarted(t *testing.T) {
	systemd := listenForNotifications(t)
	reserved, err := ports.Reserve(3) // nothing listens on those of the other nodes
	if err != nil {
		t.Fatal(err)
	}
	defer reserved.Close()
	peers := reserved.Addresses()
	stop := startDaemon(t, new(testenv.Log), nil, "--listen-peer", peers[0], "--join", strings.Join(peers, ","), "--bootstrap-expect", "3")
	systemd.await(t, "READY=1\nSTATUS=Not ready: cluster: waiting for peers: ")
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	systemd.await(t, "STOPPING=1")
}

// A node that cannot start never reports that it has started, so systemctl start fails.
func TestFailedStartIsReported(t *testing.T) {
	systemd := listenForNotifications(t)
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "photos"), 0o700); err != nil {
		t.Fatal(err)
	}
	stop := startDaemon(t, new(testenv.Log), nil, "--data-dir", dir)
	messages := systemd.await(t, "STATUS=Failed: ")
	if strings.Contains(messages, "READY=1") || !strings.Contains(messages, "choose another --data-dir") {
		t.Errorf("messages: %s", messages)
	}
	if code := stop(); code != exitFailed {
		t.Errorf("exit code %d", code)
	}
}

func TestReload(t *testing.T) {
	systemd, log := listenForNotifications(t), new(testenv.Log)
	path := filepath.Join(t.TempDir(), "coordd.json")
	hangup := func(settings string) string {
		t.Helper()
		if err := os.WriteFile(path, []byte(settings), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		systemd.await(t, "RELOADING=1\nMONOTONIC_USEC=")
		return systemd.await(t, "READY=1")
	}
	if err := os.WriteFile(path, []byte(`{"snapshot-entries": 100}`), 0o600); err != nil {
		t.Fatal(err)
	}
	stop := startDaemon(t, log, nil, "--config", path, "--name", "n1")
	systemd.await(t, "READY=1")
	systemd.await(t, "STATUS=Ready")

	hangup(`{"snapshot-entries": 200, "name": "the command line has priority", "log-level": "debug"}`)
	log.Await(t, `msg="SIGHUP: changed the log level" from=INFO to=DEBUG`)
	log.Await(t, `msg="SIGHUP: some changed settings need a restart of this node" settings=snapshot-entries`+"\n")

	hangup(`{"snapshot-entries": 100, "log-level": "loud"}`)
	log.Await(t, `msg="SIGHUP: the configuration is invalid; keeping the current settings"`)
	hangup(`{"snapshot-entries": 100, "log-level": "error"}`)
	log.Await(t, `msg="SIGHUP: changed the log level" from=DEBUG to=ERROR`)
	before := log.String()
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if after := log.String(); after != before {
		t.Errorf("the node still logs information: %s", strings.TrimPrefix(after, before))
	}
	systemd.await(t, "STOPPING=1")
}

// Other programs would inherit NOTIFY_SOCKET.
func TestStartsNoPrograms(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	packages := strings.Fields(string(out))
	if len(packages) < 100 {
		t.Fatalf("only %d packages are listed", len(packages))
	}
	for _, p := range packages {
		if p == "os/exec" {
			t.Error("coordd depends on os/exec: unset NOTIFY_SOCKET for the programs that it starts")
		}
	}
}

// A node starts, works and stops although nobody reads its log.
func TestStalledLog(t *testing.T) {
	systemd := listenForNotifications(t)
	unread, log := io.Pipe()
	defer unread.Close()
	stop := startDaemon(t, log, nil)
	systemd.await(t, "STATUS=Ready")
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// A restart does not cure a wrong credentials file.
func TestWrongRightsAreWrongSettings(t *testing.T) {
	systemd, log := listenForNotifications(t), new(testenv.Log)
	stop := startDaemon(t, log, nil, "--credentials-file", filepath.Join(t.TempDir(), "missing.json"))
	systemd.await(t, "STATUS=Failed: --credentials-file")
	if code := stop(); code != exitUsage {
		t.Errorf("exit code %d:\n%s", code, log)
	}
}
