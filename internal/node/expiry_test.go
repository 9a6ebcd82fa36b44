package node

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/raftstore/hraft/hrafttest"
)

func TestNodeReportsItsCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newCertDir(t), time.Now()
		p := w.startInBubble(func(c *Config) {
			c.ClientCertAuth, c.BackupDir, c.BackupInterval, c.BackupKeep = false, t.TempDir(), time.Minute, 1
		})
		probe := w.clientConfig()
		probe.Time = func() time.Time { return began } // like a kubelet, it accepts an expired certificate
		expect := func(path string, wantCode int, want string) {
			t.Helper()
			if code, response := p.getOver(t, probe, path, ""); code != wantCode || !strings.Contains(response, want) {
				t.Errorf("%s returned %d, want %d and %q: %s", path, code, wantCode, want, response)
			}
		}
		expectLog := func(after time.Duration, warnings, errors int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if log := p.log.String(); strings.Count(log, "expires soon") != warnings || strings.Count(log, "has expired") != errors {
				t.Errorf("after %v, want %d warnings and %d errors", time.Since(began), warnings, errors)
			}
		}
		expectLog(time.Second, 0, 0)
		expect("/metrics", http.StatusOK, `coord_certificate_lifetime_seconds{coord_port="peer"} 3000`)

		w.issue(w.ca, "n1", 30*time.Second, "127.0.0.1")
		expectLog(20*time.Second, 2, 0) // for the client and peer ports
		expect("/readyz", http.StatusOK, "ok")
		expect("/v1/status", http.StatusOK, `"expires_in"`)
		expect("/console/", http.StatusOK, "need attention")

		expectLog(2*time.Minute, 2, 2)
		expect("/readyz", http.StatusServiceUnavailable, "--cert-file: the certificate or its CA expired at")
		expect("/livez", http.StatusOK, "ok")
		expect("/console/members", http.StatusOK, "clients cannot connect")
		if age := time.Since(p.backups.Status().Last); age > time.Minute {
			t.Errorf("the last backup is %v old", age)
		}

		w.issue(w.ca, "n1", validFor, "127.0.0.1")
		expect("/readyz?verbose", http.StatusOK, "[+] certificate ok")
	})
}

func TestCheckWarnsRelativeToLifetime(t *testing.T) {
	w := newCertDir(t)
	var cfg Config
	w.useTLS(&cfg, "n1")
	cfg.Etcd.CertFile, cfg.Etcd.KeyFile = cfg.CertFile, cfg.KeyFile
	for left, want := range map[time.Duration]int{validFor: 0, 5 * time.Minute: 3} {
		w.issue(w.ca, "n1", left, "127.0.0.1")
		var f Findings
		if f.checkTLS(cfg, "127.0.0.1:1", "127.0.0.1:2"); len(f.Warnings) != want || len(f.Faults) > 0 {
			t.Errorf("with %v left, got %v, want %d warnings", left, f, want)
		}
	}
	w.issue(w.ca, "n1", expired, "127.0.0.1")
	var f Findings
	if f.checkTLS(cfg, "127.0.0.1:1", "127.0.0.1:2"); len(f.Faults) != 2 || len(f.Warnings) != 1 {
		t.Errorf("after the expiry, got %v, want errors for both ports and a warning for etcd", f)
	}
}

// Members report their details to each other, and keep replicating after their peer certificates expire.
func TestPeerCertificateExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, network := newCertDir(t), hrafttest.NewNetwork()
		w.issue(w.ca, "peer", 30*time.Second, "127.0.0.1", "127.0.0.2", "127.0.0.3")
		var nodes []*process
		for i := range 3 {
			cfg := memoryConfig(t, i+1)
			cfg.Join, cfg.BootstrapExpect, cfg.Memory.Bytes = []string{"127.0.0.1:2", "127.0.0.2:2", "127.0.0.3:2"}, 3, 1<<30
			cfg.PeerCertFile, cfg.PeerKeyFile, cfg.PeerTrustedCAFile = w.path("peer.pem"), w.path("peer-key.pem"), w.path("ca.pem")
			nodes = append(nodes, startInMemory(t, network, cfg))
		}
		time.Sleep(20 * time.Second)
		survey, err := coordv1.NewOverviewServiceClient(nodes[0].dial(t)).SurveyMembers(t.Context(), &coordv1.SurveyMembersRequest{})
		if len(survey.GetMembers()) != 3 {
			t.Fatalf("got %v, %v", survey, err)
		}
		for _, m := range survey.GetMembers() {
			if d := m.GetDetails(); len(d.GetCertificates()) != 1 || !d.GetCertificates()[0].GetRenewalOverdue() || d.GetMemory().GetUsedBytes() == 0 {
				t.Errorf("a member reports %v", m)
			}
		}
		time.Sleep(20 * time.Second)
		for _, p := range nodes {
			if err := p.health.ready(); err != nil || !strings.Contains(p.log.String(), "has expired, so new connections fail") {
				t.Errorf("%s must log the expiry and stay ready, got %v", p.cfg.Name, err)
			}
		}
	})
}
