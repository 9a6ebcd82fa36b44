package node

import (
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/pflag"
	"golang.org/x/net/http/httpproxy"
)

// The etcd members in the nodes connect to each other without a proxy. Traces and metrics still use
// it.
func TestEmbeddedEtcdBypassesProxy(t *testing.T) {
	for _, c := range []struct{ engine, collector, to, through string }{
		{EngineEtcd, "", "http://id@10.0.0.2:7601/raft", ""},
		{EngineEtcd, "http://collector.example:4318", "http://id@10.0.0.2:7601/raft", ""},
		{EngineEtcd, "http://collector.example:4318", "https://id@n3.example:7601/raft", ""},
		{EngineEtcd, "http://collector.example:4318", "http://excepted.example/", ""},
		{EngineEtcd, "http://collector.example:4318", "http://collector.example:4318/v1/traces", "http://proxy.example:3128"},
		{EngineRaft, "", "http://collector.example:4318/v1/traces", "http://proxy.example:3128"},
	} {
		t.Run(c.engine+" "+c.collector+" "+c.to, func(t *testing.T) {
			t.Setenv("HTTP_PROXY", "http://proxy.example:3128")
			t.Setenv("HTTPS_PROXY", "http://proxy.example:3128")
			t.Setenv("NO_PROXY", "")
			t.Setenv("no_proxy", "excepted.example")
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", c.collector)
			cfg := Config{Engine: c.engine, Join: []string{"10.0.0.2:7601", "n3.example:7601"}}
			if err := cfg.bypassProxy(); err != nil {
				t.Fatal(err)
			}
			to, err := url.Parse(c.to)
			if err != nil {
				t.Fatal(err)
			}
			proxy, err := httpproxy.FromEnvironment().ProxyFunc()(to)
			if err != nil {
				t.Fatal(err)
			}
			through := ""
			if proxy != nil {
				through = proxy.String()
			}
			if through != c.through {
				t.Errorf("the proxy is %q, want %q", through, c.through)
			}
		})
	}
}

// settings merges a command line, an environment and a file, like Config.Load.
func settings(t *testing.T, args, environ []string, file string) (Config, []string, error) {
	t.Helper()
	if file != "" {
		path := filepath.Join(t.TempDir(), "coordd.json")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	var c Config
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.AddFlags(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	warnings, err := mergeSettings(flags, environ)
	return c, warnings, err
}

func TestPrecedence(t *testing.T) {
	file := `{"name": "file", "data-dir": "file", "listen-peer": "file:1", "join": ["x:1", "y:1"],
		"bootstrap-expect": 2, "snapshot-entries": 7, "pprof": true, "log-level": "warn"}`
	environ := []string{"HOME=/", "COORDD_NAME=env", "COORDD_DATA_DIR=env", "COORDD_JOIN=a:1,b:1", "COORDD_LOG_FORMAT="}
	got, warnings, err := settings(t, []string{"--name", "flag"}, environ, file)
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	want := Config{
		Name: "flag", DataDir: "env", ListenClient: "127.0.0.1:7600", ListenPeer: "file:1", ListenAdmin: "127.0.0.1:7602",
		Join: []string{"a:1", "b:1"}, BootstrapExpect: 2, Engine: "raft", LogFormat: "text", LogLevel: slog.LevelWarn, Pprof: true,
		MaxTTL: 24 * time.Hour,
		Etcd:   EtcdConfig{Prefix: DefaultEtcdPrefix},

		SnapshotEntries: 7, SnapshotInterval: 30 * time.Second, BackupInterval: 24 * time.Hour, BackupKeep: 7, DiskStallLimit: 2 * time.Second,
		ElectionTimeout: 300 * time.Millisecond,
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(Config{})); diff != "" {
		t.Error(diff)
	}
}

func TestConfigByEnvironment(t *testing.T) {
	path := filepath.Join(t.TempDir(), "c.json")
	if err := os.WriteFile(path, []byte(`{"name": "file"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	got, _, err := settings(t, nil, []string{"COORDD_CONFIG=" + path}, "")
	if err != nil || got.Name != "file" {
		t.Errorf("name %q, %v", got.Name, err)
	}
}

// Kubernetes sets such variables if a Service is named coordd.
func TestUnknownEnvironmentVariables(t *testing.T) {
	_, warnings, err := settings(t, nil, []string{
		"COORDD_SERVICE_HOST=10.0.0.1", "COORDD_PORT=tcp://10.0.0.1:7600", "COORDD_HELP=1", "COORD_ENDPOINTS=x",
	}, "")
	if err != nil || len(warnings) != 3 || !strings.Contains(warnings[1], "COORDD_PORT ") {
		t.Errorf("%v, warnings %q", err, warnings)
	}
}

func TestBadSettings(t *testing.T) {
	tests := map[string]struct {
		environ []string
		file    string
		want    string
	}{
		"env value":    {[]string{"COORDD_BOOTSTRAP_EXPECT=many"}, "", "COORDD_BOOTSTRAP_EXPECT"},
		"empty file":   {nil, "\n", "the file is empty"},
		"env level":    {[]string{"COORDD_LOG_LEVEL=loud"}, "", "must be debug, info, warn or error"},
		"unknown key":  {nil, "{\n\"nmae\": \"x\"\n}", `line 2: "nmae": no such setting`},
		"no unit":      {nil, `{"disk-stall-limit": 2000}`, "use a value such as 500ms"},
		"config in it": {nil, `{"config": "x"}`, `"config": no such setting`},
		"not json":     {nil, "{\n\"name\": \"x\",\nx}", "line 3"},
		"two objects":  {nil, `{} {}`, "unexpected data"},
		"not object":   {nil, `["name"]`, "must contain an object, not a JSON array"},
		"early end":    {nil, `{"name": "x"}}, "credentials-file": "f"}`, "unexpected data"},
		"two keys":     {nil, "{\"client-cert-auth\": true,\n\"client-cert-auth\": false}", `line 2: duplicate key "client-cert-auth", also on line 1`},
		"two names":    {[]string{"COORDD_client_cert_auth=0", "COORDD_CLIENT_CERT_AUTH=1"}, "", "set --client-cert-auth to different values"},
		"wrong type":   {nil, `{"bootstrap-expect": "three"}`, `"bootstrap-expect"`},
		"null":         {nil, `{"name": null}`, "must be a string, a number"},
		"list of list": {nil, `{"join": [1]}`, "list of strings"},
		"both":         {[]string{"COORDD_PPROF=maybe"}, `{"nmae": 1}`, "COORDD_PPROF"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			if _, _, err := settings(t, nil, tt.environ, tt.file); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
	if _, _, err := settings(t, []string{"--config", "/nowhere/coordd.json"}, nil, ""); err == nil {
		t.Error("a missing file is no error")
	}
}

func TestSettingsAsPeopleWriteThem(t *testing.T) {
	c, warnings, err := settings(t, []string{"--join", "a:1, b:1,", "--max-ttl", "1d"}, []string{"COORDD_SNAPSHOT_INTERVAL=5min"},
		"\ufeff{// \"name\": \"x\",\r\n\"name\": \"y\",\r\n}\r\n")
	if err != nil || len(warnings) > 0 || c.Name != "y" || !cmp.Equal(c.Join, []string{"a:1", "b:1"}) || c.MaxTTL != 24*time.Hour || c.SnapshotInterval != 5*time.Minute {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestMisspelledSecuritySettings(t *testing.T) {
	for _, c := range []struct{ variable, file, meant string }{
		{"COORDD_CREDENTIAL_FILE=f", "", "COORDD_CREDENTIALS_FILE"},
		{"COORDD_CREDENTIALFILE=f", "", "COORDD_CREDENTIALS_FILE"},
		{"COORD_CREDENTIALS_FILE=f", "", "COORDD_CREDENTIALS_FILE"},
		{"coordd_credentials_file=f", "", "COORDD_CREDENTIALS_FILE"},
		{"COORDD_CLEINT_CERT_AUHT=true", "", "COORDD_CLIENT_CERT_AUTH"},
		{"COORDD_CLIENT_CERTS_AUTH=true", `{"client-cert-auth": false}`, "COORDD_CLIENT_CERT_AUTH"},
		{"COORDD_METRIC_AUTH=true", "", "COORDD_METRICS_AUTH"},
		{"COORDD_CONF=f", "", "COORDD_CONFIG"},

		{"COORDD_CREDENTIAL_FILE=f", `{"credentials-file": "f"}`, ""},
		{"COORDD_CREDENTIAL_FILE=", "", ""},
		{"COORDD_CREDENTIALS_DIR=d", "", ""},
		{"COORDD_LOG_LEVL=debug", "", ""},
		{"COORDD_METRICS_PORT=tcp://10.0.0.1:7602", "", ""}, // from a Kubernetes Service
		{"COORDD_AUDIT_PORT=tcp://10.0.0.1:80", "", ""},
		{"COORD_CERT=c", "", ""},
		{"COORD_KEY=k", "", ""},
		{"COORD_TOKEN_FILE=t", "", ""},
		{"COLORD_CONFIG=c", "", ""},
	} {
		_, _, err := settings(t, nil, []string{c.variable}, c.file)
		if (err != nil) != (c.meant != "") || err != nil && !strings.Contains(err.Error(), "rename the variable to "+c.meant+",") {
			t.Errorf("%s with the file %q: got %v, want it to suggest %q", c.variable, c.file, err, c.meant)
		}
	}
}

func TestSecondFileDoesNotReplaceTheFirst(t *testing.T) {
	for _, flag := range []string{"--config", "--credentials-file"} {
		for second, valid := range map[string]bool{"a.json": true, "b.json": false, "": false} {
			flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
			new(Config).AddFlags(flags)
			if err := flags.Parse([]string{flag, "a.json", flag, second}); (err == nil) != valid {
				t.Errorf("%s a.json %[1]s %q: %v", flag, second, err)
			}
		}
	}
}
