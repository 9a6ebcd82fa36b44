package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/testenv"
)

// complete returns what coordctl offers for the last word. That is nothing if the cluster takes longer than
// a user would wait, so the tests ask until they get an answer.
func complete(t *testing.T, environ []string, words ...string) []string {
	t.Helper()
	var out strings.Builder
	if code := execute(t.Context(), append([]string{"__completeNoDesc"}, words...), nil, &out, io.Discard, environ); code != 0 {
		t.Fatalf("%q: exit code %d", words, code)
	}
	return strings.Split(strings.TrimSpace(out.String()), "\n")
}

// clusterWithNames returns the endpoint of a cluster that has objects of several kinds.
func clusterWithNames(t *testing.T) string {
	t.Helper()
	cluster := newCluster(t)
	c := cluster.Dial(client.WithTTL(time.Hour))
	for _, name := range []string{"deploy/a", "deploy/b", "orders:1", "größe", "my lock", "it's", "$(reboot)", "-x"} {
		if _, err := c.Mutex(name).LockContext(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	config := client.NewMap[string, string](c, "config")
	config.Store("mode", "fast")
	config.Store("two words", "")
	c.WaitGroup("build").Add(1)
	if err := c.Limiter("api", 0, 1).Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	client.NewChan[string](c, "jobs", 1).Send("job")
	var adding sync.WaitGroup
	for i := range maxCompletions + 1 {
		adding.Go(func() { c.WaitGroup(fmt.Sprint("many/", i)).Add(1) })
	}
	adding.Wait()
	return cluster.Target()
}

func TestCompletion(t *testing.T) {
	environ := []string{endpoint.EnvEndpoints + "=" + clusterWithNames(t)}
	const noFiles, files = ":4", ":0"
	for line, want := range map[string][]string{
		"lock |":                        {"deploy/a", "deploy/b", "größe", "orders:1", noFiles},
		"lock -w 1s dep|":               {"deploy/a", "deploy/b", noFiles},
		"lock orders:|":                 {"orders:1", noFiles},
		"lock deploy/a |":               {noFiles},
		"lock deploy/a -- |":            {files},
		"lock deploy/a -- sh -c |":      {files},
		"limit |":                       {"api", noFiles},
		"purge |":                       {"jobs", noFiles},
		"usage d|":                      {"deploy/", noFiles},
		"delete all --prefix o|":        {"orders:", noFiles},
		"job ls |":                      {"jobs", noFiles},
		"job ls --state r|":             {"running", "ready", "delayed", "set-aside", noFiles},
		"job rm jobs |":                 {"1-1", noFiles},
		"job rm jobs 7-7 |":             {"1-1", noFiles},
		"job rm jobs 1-1 |":             {noFiles},
		"redrive |":                     {"jobs", noFiles},
		"recv --ack work --dead |":      {"jobs", noFiles},
		"sem |":                         {noFiles},
		"waitgroup wait b|":             {"build", noFiles},
		"waitgroup wait many/|":         {noFiles},
		"waitgroup wait many/100|":      {"many/100", "many/1000", noFiles},
		"map get |":                     {"config", noFiles},
		"map get config |":              {"mode", noFiles},
		"map put config mode |":         {noFiles},
		"describe lo|":                  {"lock", noFiles},
		"describe mutex dep|":           {"deploy/a", "deploy/b", noFiles},
		"describe nonsense |":           {noFiles},
		"delete waitgroup bu|":          {"build", noFiles},
		"explain d|":                    {"deploy/a", "deploy/b", noFiles},
		"explain sh|":                   {"shards", noFiles},
		"explain ma|":                   {"map", noFiles},
		"get |":                         {"all", "locks", "semaphores", "elections", "channels", "waitgroups", "onces", "conds", "maps", "limiters", "sessions", "members", noFiles},
		"get all dep|":                  {"deploy/a", "deploy/b", noFiles},
		"get locks -o |":                {"table", "json", "wide", "dot", noFiles},
		"status -o |":                   {"table", "json", noFiles},
		"snapshot save |":               {files},
		"lock --ttl |":                  {noFiles},
		"lock --cacert |":               {files},
		"--cacert /nowhere lock |":      {noFiles},
		"--endpoints nonsense lock |":   {noFiles},
		"--cluster 0123456789 lock |":   {noFiles},
		"lock --endpoints= deploy/a|":   {"deploy/a", noFiles},
		"--token-file /nowhere lock d|": {noFiles},
	} {
		words := strings.Split(strings.TrimSuffix(line, "|"), " ")
		testenv.Eventually(t, func() error {
			if got := complete(t, environ, words...); !slices.Equal(got, want) {
				return fmt.Errorf("%s: got %q, want %q", line, got, want)
			}
			return nil
		})
	}
	// Only the client of this test has a session.
	testenv.Eventually(t, func() error {
		if sessions := complete(t, environ, "session", "revoke", ""); len(sessions) != 2 || len(sessions[0]) != 16 {
			return fmt.Errorf("the sessions are %q, want one", sessions)
		}
		return nil
	})
}

// Bash inserts what coordctl offers, completes the command behind --, and runs nothing that the line contains.
func TestBashCompletion(t *testing.T) {
	const library = "/usr/share/bash-completion/bash_completion"
	testenv.Needs(t, "bash")
	if _, err := os.Stat(library); err != nil {
		testenv.Missing(t, "install bash-completion: %v", err)
	}
	cluster := newCluster(t)
	if _, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("orders:42").LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	for _, c := range []struct {
		words []string // as bash splits the line, with the word to complete at the end
		want  string
	}{
		{[]string{"coordctl", "lock", "ord"}, "orders:42"},
		{[]string{"coordctl", "lock", "orders", ":", "4"}, "42"}, // what follows the colon is replaced
		{[]string{"coordctl", "lock", "x", "--", "printen"}, "printenv"},
		{[]string{"coordctl", "lock", "$(touch pwned)", "ord"}, ""},
		{[]string{"coordctl", "lock", "`touch pwned`", "ord"}, ""},
	} {
		script := "source " + library + `
source <(coordctl completion bash)
COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)) COMP_TYPE=9
COMP_LINE="$*"; COMP_LINE=${COMP_LINE// : /:}; COMP_POINT=${#COMP_LINE}
compopt() { :; } # it works only while readline completes
__start_coordctl 2>&1
printf '%s' "${COMPREPLY[0]}"`
		testenv.Eventually(t, func() error {
			cmd := exec.Command("bash", append([]string{"-c", script, "bash"}, c.words...)...)
			cmd.Env = append(os.Environ(), endpoint.EnvEndpoints+"="+cluster.Target())
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%q: %v\n%s", c.words, err, out)
			}
			if string(out) != c.want {
				return fmt.Errorf("%q: bash inserts %q, want %q", c.words, out, c.want)
			}
			return nil
		})
	}
	if files, err := filepath.Glob("*"); err != nil || len(files) > 0 {
		t.Errorf("bash has run a command of the line: %q, %v", files, err)
	}
}
