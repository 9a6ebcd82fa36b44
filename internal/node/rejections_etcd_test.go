//go:build !noetcd

package node

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
)

func TestNodeReportsRejectedEtcdFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertDir(t)
		w.issue(w.ca, "n1", validFor)
		w.writeFile("password", []byte("secret"))
		n, _ := watchFilesOf(t, Config{Engine: EngineEtcd, Etcd: EtcdConfig{
			Endpoints: []string{"https://127.0.0.1:1"}, Username: "coordd", PasswordFile: w.path("password"),
			CertFile: w.path("n1.pem"), KeyFile: w.path("n1-key.pem"), TrustedCAFile: w.path("ca.pem"),
		}})
		wantRejected(t, n, time.Minute)
		for _, file := range []string{"password", "n1.pem", "n1-key.pem", "ca.pem"} {
			testenv.Must(t, os.Rename(w.path(file), w.path("aside")))
			wantRejected(t, n, 11*time.Second, "etcd")
			testenv.Must(t, os.Rename(w.path("aside"), w.path(file)))
			wantRejected(t, n, time.Second)
		}
	})
}
