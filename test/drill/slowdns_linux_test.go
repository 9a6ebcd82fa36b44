package drill

import (
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"coordd.dev/internal/testenv"
)

// serveDNS makes every name resolve to 127.0.0.1 after a delay. It mounts a file over /etc/resolv.conf, so
// it must be called only in the namespaces of rerunWithDelays.
func serveDNS(t *testing.T, delay time.Duration) {
	if os.Getuid() != 0 { // the setting applies only to this network namespace
		testenv.Must(t, os.WriteFile("/proc/sys/net/ipv4/ip_unprivileged_port_start", []byte("53"), 0o600))
	}
	conn, err := net.ListenPacket("udp", "127.0.0.1:53")
	testenv.Must(t, err)
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	testenv.Must(t, os.WriteFile(conf, []byte("nameserver 127.0.0.1\noptions timeout:30\n"), 0o600))
	testenv.Must(t, syscall.Mount(conf, "/etc/resolv.conf", "", syscall.MS_BIND, ""))

	var serving sync.WaitGroup
	t.Cleanup(func() {
		testenv.Must(t, conn.Close())
		serving.Wait()
	})
	serving.Go(func() {
		for {
			query := make([]byte, 1500)
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			serving.Go(func() {
				time.Sleep(delay)
				if response, err := resolveToLoopback(query[:n]); err == nil {
					_, _ = conn.WriteTo(response, from) // the test may have finished
				}
			})
		}
	})
}

func resolveToLoopback(query []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil {
		return nil, err
	}
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	for _, q := range m.Questions {
		if q.Type == dnsmessage.TypeA {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
			})
		}
	}
	return m.Pack()
}
