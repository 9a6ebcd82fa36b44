package peer

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// maxJoin limits the length of a join list. Each voter makes raft slower, and no cluster needs this many.
const maxJoin = 64

// ParseJoin validates a list of peer addresses and returns it sorted, so that nodes can compare their lists. It
// cannot detect that two addresses belong to the same node. Form detects that when the node responds.
func ParseJoin(list []string) ([]string, error) {
	var errs []error
	join := make([]string, 0, len(list))
	for _, a := range list {
		a = strings.TrimSpace(a)
		if err := CheckAddress(a); err != nil {
			errs = append(errs, err)
		}
		join = append(join, a)
	}
	slices.Sort(join)
	for i := 1; i < len(join); i++ {
		if join[i] == join[i-1] {
			errs = append(errs, fmt.Errorf("address %s is listed twice", join[i]))
		}
	}
	if len(join) > maxJoin {
		errs = append(errs, fmt.Errorf("too many addresses (got %d; the limit is %d)", len(join), maxJoin))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("read join list: %w", err)
	}
	return join, nil
}

// CheckAddress returns an error unless other nodes can dial the address: it must be host:port, and
// the host must not be a wildcard such as 0.0.0.0.
func CheckAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("address %q is not host:port", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("address %q: the port must be a number from 1 to 65535", address)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("address %q means every interface, so it cannot be dialed: specify a single host", address)
	}
	if len(address) > maxString {
		return fmt.Errorf("the address is too long (%d bytes; the limit is %d)", len(address), maxString)
	}
	return nil
}
