package main

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	from, to := time.Now().AddDate(0, -1, 0), time.Now().Add(24*time.Hour)
	ca, err := certs.NewAuthority("test", from, to)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"other"}, NotBefore: from, NotAfter: to})
	files := map[string]string{
		"cert": string(pair.Cert), "key": string(pair.Key),
		"config":   `{"strict": true, "max-ttl": "1s", "credentials-file": "broken"}`,
		"broken":   `{"principals": [{"name": ""}]}`,
		"misread":  `{"principals": [{"name": "ci", "certificates": ["ci"], "rules": [{"kind": "*", "name": "a,b", "verbs": ["read"], "deny": true}]}]}`,
		"twice":    `{"client-cert-auth": true, "client-cert-auth": false}`,
		"doubtful": `{"principals": [{"name": "ci", "certificates": ["ci"], "rules": [{"kind": "*", "name": "apps/*/prod", "verbs": ["read"]}]}]}`,
	}
	for name, content := range files {
		err = errors.Join(err, os.WriteFile(name, []byte(content), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args, environ string
		code          int
		want          []string
	}{
		{"--strict --audit-log audit --listen-client 127.0.0.1:0 --listen-peer 127.0.0.1:0", "", 0, []string{"no faults"}},
		{"--config config --cert-file missing --key-file key", "COORDD_PPROF=perhaps COORDD_NAMES=n", exitUsage, []string{
			`"strict": no such setting`, "fault: --max-ttl", "fault: --credentials-file", "fault: --cert-file", "must be true or false",
			"warning: environment variable COORDD_NAMES",
		}},
		{"--log-format json", "COORDD_LOG_FORMAT=xml", 0, nil},
		{"--credentials-file doubtful", "", 0, []string{"warning: doubtful: ", "apps/*/prod"}},
		{"--credentials-file doubtful --strict", "", exitFailed, nil},
		{"--credentials-file misread", "", exitUsage, []string{"fault: --credentials-file", "use *, ?, [a-z] or {a,b}"}},
		{"--config twice", "", exitUsage, []string{"fault: read config: twice: line 1: duplicate key", "remove one of them"}},
		{"", "COORDD_CREDENTIAL_FILE=doubtful", exitUsage, []string{"fault: environment", "rename the variable to COORDD_CREDENTIALS_FILE"}},
		{"--listen-client 192.0.2.1:7600 --cert-file cert --key-file key", "", exitUsage, []string{"fault: --listen-client", "Set --client-cert-auth"}},
		{"--cert-file cert --key-file key", "", 0, []string{"not valid for 127.0.0.1", "expires at"}},
		{"--peer-cert-file cert --peer-key-file key --peer-trusted-ca-file cert", "", exitUsage, []string{"fault: --peer-cert-file"}},
		{"--listen-client :7601 --listen-admin 127.0.0.1:76020", "", exitUsage, []string{"--advertise-client", "same port", "up to 65535"}},
		{"--bootstrap-expect 3 --backup-keep 3 --audit-log no/audit", "", 0, []string{"without --join", "set --backup-dir", "warning: --audit-log"}},
		{"--backup-dir coordd-data/backups", "", 0, []string{"is missing", "lost together"}},
		{"--backup-dir key --backup-keep 0 --backup-interval 1s", "", exitUsage, []string{"must be a directory", "--backup-keep 0", "--backup-interval 1s"}},
		{"--engine etcd --etcd-endpoints 127.0.0.1:1 --etcd-username u --etcd-password-file missing", "", exitUsage, []string{"open missing"}},
	} {
		var out testenv.Log
		if code := execute(nil, strings.Fields("coordd check "+c.args), strings.Fields(c.environ), &out, &out); code != c.code {
			t.Errorf("%s: exit code %d, want %d:\n%s", c.args, code, c.code, &out)
		}
		for _, want := range c.want {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%s: the output lacks %q:\n%s", c.args, want, &out)
			}
		}
	}
	if entries, err := os.ReadDir("."); err != nil || len(entries) != len(files) {
		t.Errorf("the checks have left the files %v, %v", entries, err)
	}
}

func TestCheckRefusesHugeFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.WriteFile("small", []byte("text"), 0o600), os.WriteFile("huge", nil, 0o600), os.Truncate("huge", input.MaxFileSize+1))
	const etcd = "--engine etcd --etcd-endpoints 127.0.0.1:1 "
	for _, args := range []string{
		"--config huge",
		"--cert-file huge --key-file small",
		"--cert-file small --key-file huge",
		"--cert-file small --key-file small --trusted-ca-file huge",
		"--peer-cert-file small --peer-key-file small --peer-trusted-ca-file huge",
		etcd + "--etcd-username u --etcd-password-file huge",
		etcd + "--etcd-cert-file huge --etcd-key-file small",
		etcd + "--etcd-cert-file small --etcd-key-file huge",
		etcd + "--etcd-trusted-ca-file huge",
	} {
		var out testenv.Log
		code := execute(nil, strings.Fields("coordd check "+args), nil, &out, &out)
		if code != exitUsage || !regexp.MustCompile(`(?m)^fault: .*huge is larger than the allowed 8 MiB`).MatchString(out.String()) {
			t.Errorf("%s: exit code %d:\n%s", args, code, &out)
		}
	}
}
