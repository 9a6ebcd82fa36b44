package install

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/internal/testenv/markdown"
)

// bootWithNode starts a machine on which the package runs a node.
func bootWithNode(t *testing.T) *machine {
	t.Helper()
	file, m := build(t, "v1.0.0", "*.deb"), boot(t)
	m.copyIn(file)
	m.run("dpkg -i " + filepath.Base(file) + " && systemctl enable --now coordd")
	return m
}

// panicSource is added to coordd, so that USR2 makes it panic.
const panicSource = `package main

import ("os"; "os/signal"; "syscall")

func init() {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGUSR2)
	go func() { <-c; panic("planted") }()
}`

func TestNodeThatPanicsComesBack(t *testing.T) {
	t.Parallel()
	m, dir := bootWithNode(t), t.TempDir()
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	overlay := fmt.Sprintf(`{"Replace": {%q: %q}}`, filepath.Join(checkout, "cmd/coordd/panic.go"), filepath.Join(dir, "panic.go"))
	shell(t, dir, []string{"SOURCE=" + panicSource, "OVERLAY=" + overlay}, `printenv SOURCE >panic.go; printenv OVERLAY >overlay.json
		GOWORK=off CGO_ENABLED=0 go build -C `+checkout+` -trimpath -ldflags=-s -overlay "$PWD/overlay.json" -o "$PWD" ./cmd/coordd`)
	m.copyIn(filepath.Join(dir, "coordd"))
	m.run("install coordd /usr/bin/coordd")
	m.run("kill -USR2 " + m.use())
	m.eventually("systemctl show --property NRestarts coordd", "NRestarts=1")
	m.eventually("journalctl --unit coordd", "panic: planted")
	m.expect("coordctl --timeout 1m map get test key", "value")
}

func TestNodeOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	m := bootWithNode(t)
	pid := m.use()
	m.run("systemctl stop 'systemd-journald*' && systemctl reload coordd") // a reload makes it log
	m.eventually(`exec 3<>/dev/tcp/127.0.0.1/7602; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; grep '^coord_log_dropped_total [1-9]' <&3`, "coord_log")
	m.expect("coordctl --timeout 1m map get test key", "value")
	if after := m.mainPID(); after != pid {
		t.Errorf("process %s was replaced by %s", pid, after)
	}
}

func TestNodeWithWrongFilesStaysDown(t *testing.T) {
	t.Parallel()
	m := bootWithNode(t)
	m.run(`printf '{"principals": [\n  {"nmae": "a"}\n]}\n' >/etc/coordd/rights.json`)
	for setting, message := range map[string]string{
		`"max-ttl": "soon"`:                             `coordd.json: line 2: "max-ttl"`,
		`"credentials-file": "/etc/coordd/rights.json"`: `line 2: principals[0]: unknown field "nmae"`,
	} {
		m.run(`printf '{\n  %s\n}\n' '` + setting + `' >/etc/coordd/coordd.json; ! systemctl restart coordd`)
		m.expect("systemctl show --property SubState --value coordd; systemctl show --property ExecMainStatus --value coordd", "failed\n2")
		m.eventually("journalctl --unit coordd", message)
	}
}

// The worker of docs/services.md finishes its job when systemd stops it, and takes no other one.
func TestWorkerOfTheManualStopsInOrder(t *testing.T) {
	t.Parallel()
	m := bootWithNode(t)
	unit := markdown.Read(t, "../../docs/services.md").Section(t, "systemd").First(t, "ini")
	for name, text := range map[string][]byte{
		"etc/systemd/system/worker.service": []byte(unit),
		"usr/local/bin/resize.sh": []byte(`#!/bin/sh -e
			coordctl --timeout 1m map put job state begun
			coordctl --timeout 1m recv --capacity 1 go
			coordctl --timeout 1m map put job state "done $COORD_ELEMENT"`),
	} {
		if err := os.WriteFile(filepath.Join(m.root, name), text, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	m.run("coordctl --timeout 1m send --capacity 100 --codec json images 1 2 && systemctl start worker")
	m.eventually("coordctl map get job state", "begun")
	m.run("systemctl stop --no-block worker")
	m.eventually("journalctl --unit worker", "has 20s to finish")
	m.run("coordctl --timeout 1m send --capacity 1 go on && systemctl stop worker")
	m.expect("systemctl show --property Result --value worker", "success")
	m.expect("coordctl --timeout 1m map get job state; coordctl --timeout 1m recv --codec json images", "done 1\n2")
}
