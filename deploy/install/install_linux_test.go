package install

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestDeb(t *testing.T) {
	t.Parallel()
	first, next := build(t, "v1.0.0", "*.deb"), build(t, "v1.1.0", "*.deb")
	m := boot(t)
	m.copyIn(first)
	install, start, _ := strings.Cut(commands(t, "sudo dpkg -i"), "\n")
	m.contains(install, "systemctl enable --now coordd\n", "/usr/share/doc/coordd/install.md\n")
	m.checkNotStarted()
	m.contains(start, "I have the lock")
	m.checkService()

	pid := m.use()
	m.copyIn(next)
	m.run("dpkg -i " + filepath.Base(next))
	m.checkUpgraded(pid, "v1.1.0")

	pid = m.mainPID()
	m.run("dpkg --remove coordd")
	m.checkRemoved(pid)
	m.run("dpkg -i " + filepath.Base(next))
	m.expect("systemctl is-enabled coordd; coordctl --timeout 1m map get test key", "enabled\nvalue")

	m.run("touch /etc/coordd/own.pem && mount --bind /var/lib/coordd /var/lib/coordd && dpkg --purge coordd")
	m.expect("find /var/lib/coordd /var/log/coordd /etc/coordd/* /etc/systemd/system/*/coordd.service 2>/dev/null || true", "/var/lib/coordd\n/etc/coordd/own.pem")
}

func TestRPM(t *testing.T) {
	t.Parallel()
	m := boot(t)
	m.copyIn(build(t, "v1.0.0", "*.rpm"))
	// Debian's rpm knows no installed packages, so it misses the dependencies.
	install, start, _ := strings.Cut(commands(t, "sudo rpm -i"), "\n")
	install = strings.Replace(install, "rpm -i", "rpm --force-debian --nodeps -i", 1)
	m.contains(install, "systemctl enable --now coordd\n", "/usr/share/doc/coordd/install.md\n")
	m.checkNotStarted()
	m.expect("rpm --verify --nodeps coordd", "")
	m.contains(start, "I have the lock")
	m.checkService()

	pid := m.use()
	next := build(t, "v1.1.0", "*.rpm")
	m.copyIn(next)
	m.run("rpm --force-debian --nodeps -U " + filepath.Base(next))
	m.checkUpgraded(pid, "v1.1.0")

	pid = m.mainPID()
	m.run("rpm --force-debian -e coordd")
	m.checkRemoved(pid)
	m.expect("ls /etc/systemd/system/*/coordd.service 2>/dev/null || true", "")
}

// An upgrade starts no service that was stopped.
func TestUpgradeOfStoppedService(t *testing.T) {
	t.Parallel()
	m := boot(t)
	for _, version := range []string{"v1.0.0", "v1.1.0"} {
		file := build(t, version, "*.deb")
		m.copyIn(file)
		m.run("dpkg -i " + filepath.Base(file))
		m.checkNotStarted()
	}
}

func TestTarball(t *testing.T) {
	t.Parallel()
	m := boot(t)
	m.copyIn(build(t, "v1.0.0", "*.tar.gz"))
	m.contains(commands(t, "tar xzf"), "I have the lock")
	m.run("pid=$(pidof coordd); kill $pid; tail --pid=$pid --follow /dev/null")
	m.run("cd coordd-*-linux-" + runtime.GOARCH + " && " + commands(t, "sudo install coordd"))
	m.contains("coordctl lock demo -- echo 'I have the lock'", "I have the lock")
	m.checkService()
	m.checkBackups()
}
