package install

import (
	"strings"
	"time"
)

// eventually runs a line of shell until its output contains want.
func (m *machine) eventually(line, want string) {
	m.t.Helper()
	deadline := time.Now().Add(commandTimeout)
	for {
		out, err := m.shell(line)
		if strings.Contains(out, want) {
			return
		}
		if time.Now().After(deadline) {
			m.t.Fatalf("%s: no %q within %v: %v\n%s", line, want, commandTimeout, err, out)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// checkNotStarted checks that a new installation runs and enables nothing, and that it has no data.
func (m *machine) checkNotStarted() {
	m.t.Helper()
	m.expect("systemctl is-enabled coordd || true", "disabled")
	m.expect("systemctl is-active coordd || true", "inactive")
	m.expect("ls /var/lib/coordd", "")
}

// mainPID returns the process of the service.
func (m *machine) mainPID() string {
	m.t.Helper()
	return strings.TrimSpace(m.run("systemctl show --property MainPID --value coordd"))
}

// checkService checks the running service: its user, what that can read, a reload, and the unit.
func (m *machine) checkService() {
	m.t.Helper()
	pid := m.mainPID()
	m.expect("stat --format %U:%G /proc/"+pid, "coordd:coordd")
	m.expect("stat --format '%U:%G %a' /etc/coordd /etc/coordd/coordd.json /var/lib/coordd",
		"root:coordd 750\nroot:coordd 640\ncoordd:coordd 750")
	m.run("systemctl reload coordd")
	m.eventually("journalctl --unit coordd", "SIGHUP")
	if after := m.mainPID(); after != pid {
		m.t.Errorf("a reload replaced process %s by %s", pid, after)
	}
	m.run("nsenter --target " + pid + " --mount cat /proc/sys/net/core/somaxconn") // or the listen queue has 128 places
	m.expect("systemd-analyze verify --man=no coordd.service", "")
	m.run("systemd-analyze security --no-pager --threshold=15 coordd.service | tail --lines=1")
}

// checkBackups checks that the unit lets the node write backups where the manual puts them.
func (m *machine) checkBackups() {
	m.t.Helper()
	m.run("install -d -o coordd -g coordd -m 750 /var/backups/coordd")
	m.run(`sed --in-place 's|^{|{\n  "backup-dir": "/var/backups/coordd",|' /etc/coordd/coordd.json && systemctl restart coordd`)
	m.eventually("coordctl snapshot inspect /var/backups/coordd/*.backup", "STATE HASH")
}

// use changes the settings of the node, and stores a value in it. It returns the process that serves it.
func (m *machine) use() string {
	m.t.Helper()
	m.run(`sed --in-place 's/^{/{\n  "name": "edited",/' /etc/coordd/coordd.json && systemctl restart coordd`)
	m.run("coordctl --timeout 1m map put test key value")
	return m.mainPID()
}

// checkUpgraded checks that another version runs after an upgrade, with the settings and data of use.
func (m *machine) checkUpgraded(oldPID, version string) {
	m.t.Helper()
	if m.mainPID() == oldPID {
		m.t.Error("the upgrade did not restart the service")
	}
	m.expect("coordctl --timeout 1m map get test key", "value")
	m.contains("coordctl --timeout 1m status", "edited", version)
}

// checkRemoved checks that the service and its programs are gone, and that its data and settings remain.
func (m *machine) checkRemoved(pid string) {
	m.t.Helper()
	m.expect("ls --directory /proc/"+pid+" /usr/bin/coordd* 2>/dev/null || true", "")
	m.expect("ls /var/lib/coordd", "lock\nnode.json\nraft")
	m.contains("cat /etc/coordd/coordd.json*", "edited")
}
