package install

import (
	"path/filepath"
	"testing"
)

// An upgrade restarts the node only if the new version accepts the settings that the service would start with.
func TestUpgradeChecksTheSettings(t *testing.T) {
	t.Parallel()
	for pattern, install := range map[string]string{"*.deb": "dpkg -i ", "*.rpm": "rpm --force-debian --nodeps --oldpackage -U "} {
		t.Run(pattern[2:], func(t *testing.T) {
			t.Parallel()
			first, next := build(t, "v1.0.0", pattern), build(t, "v1.1.0", pattern)
			m := boot(t)
			m.copyIn(first, next)
			m.run(install + filepath.Base(first) + " && systemctl start coordd")
			pid := m.use()
			m.run(`cd /etc/coordd; echo COORDD_CREDENTIAL_FILE=x >env; echo '{}' >root-only.json; chmod 600 root-only.json
				printf '#!/bin/sh\nexec /usr/bin/coordd --config /etc/coordd/coordd.json\n' >wrapper; chmod 755 wrapper`)

			const start = "ExecStart=\nExecStart=/usr/bin/coordd serve \\\n# a comment\n  --config /etc/coordd/coordd.json "
			for i, c := range []struct{ override, want string }{
				{"EnvironmentFile=/etc/coordd/env", "rename the variable to COORDD_CREDENTIALS_FILE"},
				{"Environment=COORDD_CREDENTIALS_FILE=/etc/coordd/root-only.json", "permission denied"},
				{"Environment=ADMIN=192.0.2.1:7602\n" + start + "--listen-admin ${ADMIN}", "--listen-admin 192.0.2.1:7602: not a loopback address"},
				{"ExecStart=\nExecStart=/etc/coordd/wrapper", "cannot be checked"},
			} {
				m.override(c.override)
				m.contains(install+filepath.Base([]string{next, first}[i%2]), c.want, "NOT restarted, and the old version is still running")
				m.expect("systemctl is-active coordd; systemctl show --property MainPID --value coordd", "active\n"+pid)
				m.expect("find /run -name '*upgrade-*'; systemctl show --property CanStart --value coordd", "yes")
			}
			m.run("systemctl reload coordd")
			m.eventually("journalctl --unit coordd", "SIGHUP")

			m.override(start + "--manual-upgrade")
			m.run(install + filepath.Base(next))
			m.checkUpgraded(pid, "v1.1.0")
			m.expect("find /run -name '*upgrade-*'", "")
		})
	}
}

// override replaces the [Service] settings that systemctl edit would add to the unit.
func (m *machine) override(settings string) {
	m.t.Helper()
	write(m.t, m.root, "etc/systemd/system/coordd.service.d/override.conf", "[Service]\n"+settings+"\n")
}
