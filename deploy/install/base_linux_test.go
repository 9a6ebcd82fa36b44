package install

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var base = flag.String("base", "", "`directory` for the base system, which later runs use again (default: a temporary one)")

// baseSystem returns the root directory of a small Debian that no test changes.
func baseSystem(t *testing.T) string {
	t.Helper()
	needFull(t)
	if os.Getuid() != 0 {
		need(t, "root")
	}
	if _, err := exec.LookPath("mmdebstrap"); err != nil {
		need(t, "the Debian package mmdebstrap")
	}
	root, err := mmdebstrap()
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// mmdebstrap installs the base system from the package source of this machine. rpm is for the .rpm.
var mmdebstrap = sync.OnceValues(func() (string, error) {
	mirror, suite, err := packageSource()
	if err != nil {
		return "", err
	}
	root := *base
	if root == "" {
		root = filepath.Join(shared, "base")
	} else if _, err := os.Stat(root); err == nil {
		return root, nil
	}
	out, err := exec.Command("mmdebstrap", "--variant=minbase", "--include=systemd-sysv,dbus,rpm", "--dpkgopt=force-unsafe-io",
		suite, root, mirror).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("mmdebstrap: %w\n%s", err, out)
	}
	return root, nil
})

// packageSource returns from where apt installs the packages of the distribution.
func packageSource() (mirror, suite string, err error) {
	out, err := exec.Command("apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT) $(ORIGIN)", "Created-By: Packages").Output()
	if err != nil {
		return "", "", fmt.Errorf("apt-get indextargets: %w", err)
	}
	lines := bufio.NewScanner(strings.NewReader(string(out)))
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) == 4 && f[2] == "main" && (f[3] == "Debian" || f[3] == "Ubuntu") && !strings.Contains(f[1], "-") {
			return f[0], f[1], nil
		}
	}
	return "", "", errors.New("apt has no source of the distribution's packages; run apt-get update")
}
