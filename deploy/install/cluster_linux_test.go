package install

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// Three machines form a cluster with TLS as docs/install.md describes it.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	machines := []*machine{boot(t), boot(t), boot(t)}
	connect(t, machines)
	first := machines[0]
	install, _, _ := strings.Cut(commands(t, "sudo dpkg -i"), "\n")
	for _, m := range machines {
		m.copyIn(build(t, "v1.0.0", "*.deb"))
		m.run(install)
	}

	first.run(commands(t, "coordctl cert init"))
	settings := block(t, "{\n  \"name\"")
	for i, m := range machines {
		number := strconv.Itoa(i + 1)
		for _, name := range []string{"ca.pem", "node.pem", "node-key.pem"} {
			m.copyIn(first.root + "/root/certs/" + name)
		}
		m.run(commands(t, "sudo install -g coordd -m 640 ca.pem"))
		own := strings.NewReplacer(`"n1"`, `"n`+number+`"`, `"listen-client": "10.0.0.1`, `"listen-client": "10.0.0.`+number,
			`"listen-peer": "10.0.0.1`, `"listen-peer": "10.0.0.`+number, `"listen-admin": "10.0.0.1`, `"listen-admin": "10.0.0.`+number)
		m.run("cat >/etc/coordd/coordd.json <<'END'\n" + own.Replace(settings) + "\nEND")
		m.run("systemctl enable --now coordd")
	}
	use := commands(t, "export COORD_ENDPOINTS")
	exports, _, _ := strings.Cut(use, "coordctl")
	first.eventually(exports+"coordctl status", "3 of 3 nodes are ready")
	first.contains(use, "3 of 3 nodes are ready", "I have the lock")
}

// connect puts the machines into one network, in which they are 10.0.0.1, 10.0.0.2 and so on. The first
// one has the bridge.
func connect(t *testing.T, machines []*machine) {
	t.Helper()
	ip := func(m *machine, format string, args ...any) {
		t.Helper()
		command := append([]string{"--target", strconv.Itoa(m.init.Pid), "--net", "ip"}, strings.Fields(fmt.Sprintf(format, args...))...)
		if out, err := exec.Command("nsenter", command...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v\n%s", format, err, out)
		}
	}
	if _, err := exec.LookPath("ip"); err != nil {
		need(t, "the Debian package iproute2")
	}
	first := machines[0]
	ip(first, "link add lan type bridge")
	ip(first, "link set lan up")
	ip(first, "address add 10.0.0.1/24 dev lan")
	for i, m := range machines[1:] {
		ip(first, "link add port%d type veth peer name lan netns %d", i, m.init.Pid)
		ip(first, "link set port%d master lan up", i)
		ip(m, "address add 10.0.0.%d/24 dev lan", i+2)
		ip(m, "link set lan up")
	}
}
