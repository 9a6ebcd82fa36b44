package node

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestDefaultsAreValid(t *testing.T) {
	got, _, err := settings(t, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := got.Validate(); err != nil {
		t.Error(err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Skip(err)
	}
	if got.Name != host || got.DataDir != "coordd-data" {
		t.Errorf("name %q, directory %q", got.Name, got.DataDir)
	}
}

func TestValidate(t *testing.T) {
	tests := []struct {
		args []string
		want string // empty if the settings are valid
	}{
		{[]string{"--listen-client", "0.0.0.0:7600"}, "--listen-client 0.0.0.0:7600: not a loopback address"},
		{[]string{"--listen-peer", ":7601"}, "--insecure-allow-remote"},
		{[]string{"--listen-admin", "10.0.0.1:7602"}, "Set --cert-file and --key-file"},
		{[]string{"--listen-admin", "somewhere:7602"}, "not a loopback address"},
		{[]string{"--listen-admin", "somewhere:7602", "--insecure-allow-remote"}, ""},
		{[]string{"--listen-admin", "localhost:7602"}, ""},
		{[]string{"--listen-admin", "[::1]:7602"}, ""},
		{[]string{"--listen-admin", "7602"}, `"7602" is not host:port`},
		{[]string{"--listen-redis", "127.0.0.1:7603", "--redis-unique-values", "--redis-queue"}, ""},
		{[]string{"--listen-redis", ":7603"}, "--listen-redis :7603: not a loopback address"},
		{[]string{"--listen-redis", ":7603", "--cert-file", "c", "--key-file", "k", "--credentials-file", "f"}, ""},
		{[]string{"--listen-redis", "7603"}, `--listen-redis: address "7603" is not host:port`},
		{[]string{"--advertise-peer", "0.0.0.0:7601"}, "--advertise-peer: address \"0.0.0.0:7601\" means every interface"},
		{[]string{"--advertise-client", "[::]:7601"}, "--advertise-client"},
		{[]string{"--join", "a:1,a:1"}, "listed twice"},
		{[]string{"--engine", "etcd", "--etcd-cert-file", "a", "--etcd-key-file", "b"}, "--etcd-cert-file: requires --etcd-endpoints"},
		{[]string{"--engine", "paxos"}, `--engine "paxos": must be raft or etcd`},
		{[]string{"--log-format", "xml"}, "--log-format"},
		{[]string{"--name", ""}, "--name"},
		{[]string{"--data-dir", ""}, "--data-dir"},
		{[]string{"--bootstrap-expect", "-1"}, "--bootstrap-expect -1"},
		{[]string{"--max-streams-per-client", "-1"}, "--max-streams-per-client -1"},
		{[]string{"--max-calls-per-client", "-2"}, "--max-calls-per-client -2"},
		{[]string{"--snapshot-interval", "1ms"}, "--snapshot-interval 1ms: must be at least 5ms"},
		{[]string{"--disk-stall-limit", "99ms"}, "--disk-stall-limit 99ms: must be at least 100ms"},
		{[]string{"--disk-stall-limit", "1m"}, ""},
		{[]string{"--election-timeout", "99ms"}, "--election-timeout 99ms: must be from 100ms to 10s"},
		{[]string{"--election-timeout", "11s"}, "--election-timeout 11s: must be from 100ms to 10s"},
		{[]string{"--election-timeout", "2s"}, ""},
	}
	for _, tt := range tests {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) { wantConfigError(t, tt.args, tt.want) })
	}
}

func TestPublicPortsNeedAuthentication(t *testing.T) {
	const withTLS = "--cert-file c --key-file k "
	for _, port := range []string{"--listen-client", "--listen-admin", "--listen-redis"} {
		for flags, want := range map[string]string{
			"":                              "Set --cert-file and --key-file, and either --client-cert-auth",
			"--credentials-file f":          "Set --cert-file and --key-file. ",
			withTLS:                         "Set --client-cert-auth with --trusted-ca-file, or --credentials-file",
			withTLS + "--trusted-ca-file a": port + " 192.0.2.1:1: not a loopback address, and TLS alone",

			withTLS + "--trusted-ca-file a --client-cert-auth": "",
			withTLS + "--credentials-file f":                   "",
			withTLS + "--insecure-allow-remote":                "",
			withTLS + port + " 127.0.0.1:1":                    "",
		} {
			for _, engine := range []string{EngineRaft, EngineEtcd} {
				line := port + " 192.0.2.1:1 --engine " + engine + " " + flags
				t.Run(line, func(t *testing.T) { wantConfigError(t, strings.Fields(line), want) })
			}
		}
	}
	const peerTLS = "--listen-peer 192.0.2.1:1 --peer-cert-file c --peer-key-file k"
	wantConfigError(t, strings.Fields(peerTLS), "without --peer-trusted-ca-file")
	wantConfigError(t, strings.Fields(peerTLS+" --peer-trusted-ca-file a"), "")
}

// wantConfigError checks the error for a command line. An empty want means that it is valid.
func wantConfigError(t *testing.T, args []string, want string) {
	t.Helper()
	c, _, err := settings(t, args, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	err = c.Validate()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// Flags with a few possible values also accept them in capitals, from every source.
func TestValuesInCapitals(t *testing.T) {
	c, _, err := settings(t, []string{"--engine", "ETCD"}, []string{"COORDD_LOG_FORMAT=Json"}, `{"log-level": "WARN"}`)
	if err = errors.Join(err, c.Validate()); err != nil {
		t.Fatal(err)
	}
	if c.Engine != EngineEtcd || c.LogFormat != "json" || c.LogLevel != slog.LevelWarn {
		t.Errorf("engine %q, format %q, level %v", c.Engine, c.LogFormat, c.LogLevel)
	}
}

// Validate reports all errors at once.
func TestValidateJoinsFaults(t *testing.T) {
	c, _, err := settings(t, []string{"--engine", "paxos", "--listen-client", ":1", "--log-format", "x"}, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	err = c.Validate()
	for _, want := range []string{"--engine", "--listen-client", "--log-format"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error %v does not mention %s", err, want)
		}
	}
}
