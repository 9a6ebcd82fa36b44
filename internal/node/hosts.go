package node

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"coordd.dev/internal/frontend/gateway"
)

// apiHosts returns the host names that JSON clients may use to reach this node on loopback. They include the
// machine's host name, because Debian resolves it to 127.0.1.1.
func (n *Node) apiHosts() gateway.Hosts {
	machine, _ := os.Hostname() // after an error, the name is empty and matches no host
	short, _, _ := strings.Cut(machine, ".")
	return append(gateway.Hosts{machine, short, n.clientAddress, n.cfg.ListenClient, n.cfg.ListenAdmin}, n.cfg.APIHosts...)
}

// hostErrors validates a flag whose value is a list of host names.
func hostErrors(flag string, hosts []string) (errs []error) {
	name := regexp.MustCompile(`^[\w.-]+(:\d+)?$`)
	for _, host := range hosts {
		if !name.MatchString(host) {
			errs = append(errs, fmt.Errorf("%s %q: must be a host name such as coordd.example.org, without http://, a path or a wildcard. "+
				"IP addresses are always allowed", flag, host))
		}
	}
	return errs
}
