package redis

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncpool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/google/go-cmp/cmp"
	goredis "github.com/redis/go-redis/v9"

	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

var redisServer = flag.String("redis-server", "redis-server", "`program` with which the transcripts are compared, such as valkey-server")

// A server is coordd or a real Redis.
type server struct {
	name    string // coordd, redis or valkey
	version []int
	dial    func(context.Context) (net.Conn, error)
	cluster *coordtest.Cluster // nil unless it is coordd
}

func startCoordd(t *testing.T) *server {
	cluster := coordtest.New(t)
	return &server{name: "coordd", dial: cluster.Node(0).DialRedis, cluster: cluster}
}

// startRedis starts a real server. Without one the test is skipped, or fails in CI.
func startRedis(t *testing.T) *server {
	t.Helper()
	testenv.Needs(t, *redisServer)
	banner, err := exec.Command(*redisServer, "--version").Output()
	testenv.Must(t, err)
	m := regexp.MustCompile(`^(\w+) server v=([\d.]+)`).FindStringSubmatch(string(banner))
	if m == nil {
		t.Fatalf("%s has no version: %s", *redisServer, banner)
	}
	t.Logf("comparing with %s %s", m[1], m[2])
	dir, err := os.MkdirTemp("", "redis-") // the path of t.TempDir may be too long for a socket
	testenv.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	cmd := exec.CommandContext(t.Context(), *redisServer, "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", "")
	out, err := cmd.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	for lines := bufio.NewScanner(out); !strings.Contains(strings.ToLower(lines.Text()), "ready to accept connections"); {
		if !lines.Scan() {
			t.Fatalf("%s has ended at its start", *redisServer)
		}
	}
	return &server{name: strings.ToLower(m[1]), version: parseVersion(m[2]), dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
}

func parseVersion(text string) (version []int) {
	for part := range strings.SplitSeq(text, ".") {
		n, _ := strconv.Atoi(part)
		version = append(version, n)
	}
	return version
}

// fulfills reports whether the server is coordd or one of those in a text such as "needs redis 8.4, valkey 8.1".
func (s *server) fulfills(needs string) bool {
	for need := range strings.SplitSeq(strings.TrimPrefix(needs, "needs "), ", ") {
		if name, version, _ := strings.Cut(need, " "); name == s.name && slices.Compare(s.version, parseVersion(version)) >= 0 {
			return true
		}
	}
	return s.cluster != nil
}

// A player sends the commands of a section to a server and compares the replies.
type player struct {
	t        *testing.T
	server   *server
	conn     net.Conn
	in       *bufio.Reader
	protocol int
	unsent   string

	equal, different int // replies that are the same for coordd and Redis, and deliberate differences
}

func (p *player) connect(protocol int) {
	conn, err := p.server.dial(p.t.Context())
	testenv.Must(p.t, err)
	p.t.Cleanup(func() { _ = conn.Close() })
	testenv.Must(p.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	p.conn, p.in, p.protocol = conn, bufio.NewReader(conn), 2
	if protocol == 3 {
		p.unsent = "HELLO 3\r\n"
		p.expect(line{"connect", "<", "%7|{any}"})
	}
}

func (p *player) expect(want line) {
	p.t.Helper()
	if p.unsent != "" {
		_, err := io.WriteString(p.conn, p.unsent)
		testenv.Must(p.t, err)
		p.unsent = ""
	}
	reply, err := readReply(p.in)
	if strings.Contains(reply, "proto\r\n:3\r\n") {
		p.protocol = 3
	} else if strings.Contains(reply, "proto\r\n:2\r\n") {
		p.protocol = 2
	}
	if err != nil || !matches(want.text, reply, p.protocol) {
		p.t.Errorf("%s: %s answers %.500q, %v; want %s", want.at, p.server.name, reply, err, want.text)
	}
}

func (p *player) play(s section) {
	p.connect(s.protocol)
	for i := 0; i < len(s.lines); i++ {
		switch l := s.lines[i]; l.verb {
		case ">", "raw":
			encode := map[string]func(string) (string, error){">": encodeCommand, "raw": strconv.Unquote}[l.verb]
			data, err := encode(l.text)
			testenv.Must(p.t, err)
			p.unsent += data
		case "<", "<2", "<3":
			if l.verb == "<" || l.verb == fmt.Sprintf("<%d", p.protocol) {
				p.expect(p.replyOfServer(s.lines[i:]))
			}
		case "~":
		case "closed":
			if rest, err := io.ReadAll(p.in); len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
				p.t.Errorf("%s: %s answers %q, %v; want the end of the connection", l.at, p.server.name, rest, err)
			}
		case "connect":
			p.connect(s.protocol)
		case "native":
			p.lockNatively(l.text)
		case "next":
			if !p.server.fulfills(l.text) {
				for i++; i+1 < len(s.lines) && strings.ContainsAny(s.lines[i+1].verb, "<~"); {
					i++
				}
			}
		case "rest":
			if !p.server.fulfills(l.text) {
				return
			}
		default:
			p.t.Fatalf("%s: unknown line %q", l.at, l.verb)
		}
	}
}

// replyOfServer returns the first line, or for a real Redis the second if that is a deliberate difference.
func (p *player) replyOfServer(lines []line) line {
	if len(lines) == 1 || lines[1].verb != "~" {
		p.equal++
		return lines[0]
	}
	p.different++
	if p.server.cluster != nil {
		return lines[0]
	}
	return lines[1]
}

func (p *player) lockNatively(text string) {
	mode, name, _ := strings.Cut(text, " ")
	mu := p.server.cluster.Dial().RWMutex(name)
	lock := mu.LockContext
	if mode == "rlock" {
		lock = mu.RLockContext
	}
	_, err := lock(p.t.Context())
	testenv.Must(p.t, err)
}

func TestTranscripts(t *testing.T) {
	for _, s := range readSections(t) {
		t.Run(s.title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { (&player{t: t, server: startCoordd(t)}).play(s) })
		})
	}
}

func TestTranscriptsWithRealRedis(t *testing.T) {
	p := player{server: startRedis(t)}
	for _, s := range readSections(t) {
		t.Run(s.title, func(t *testing.T) {
			p.t = t
			p.connect(2)
			p.unsent = "FLUSHALL\r\nSCRIPT FLUSH\r\n"
			p.expect(line{"reset", "<", "+OK"})
			p.expect(line{"reset", "<", "+OK"})
			p.play(s)
		})
	}
	t.Logf("%d replies are equal, and %d differ deliberately", p.equal, p.different)
}

// The scripts of redsync, which the transcripts have only as SHA1s, get the same replies from both servers.
func TestTranscriptOfRedsync(t *testing.T) {
	for _, protocol := range []int{2, 3} {
		want := recordRedsync(t, startRedis(t), protocol)
		synctest.Test(t, func(t *testing.T) {
			if diff := cmp.Diff(want, recordRedsync(t, startCoordd(t), protocol)); diff != "" || len(want) < 10 {
				t.Errorf("RESP%d, %d replies (-Redis +coordd):\n%s", protocol, len(want), diff)
			}
		})
	}
}

// recordRedsync lets two mutexes compete, and returns the replies that they get.
func recordRedsync(t *testing.T, s *server, protocol int) []string {
	rdb := goredis.NewClient(&goredis.Options{
		Addr: "127.0.0.1:7603", Protocol: protocol, ReadTimeout: time.Minute,
		Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dial(ctx) },
	})
	defer rdb.Close()
	testenv.Must(t, rdb.Ping(t.Context()).Err())
	replies := new(recorder)
	rdb.AddHook(replies)
	mutex := func(value string, opts ...redsync.Option) *redsync.Mutex {
		return redsync.New(redsyncpool.NewPool(rdb)).NewMutex("k", append(opts, redsync.WithExpiry(time.Hour), redsync.WithValue(value),
			redsync.WithGenValueFunc(func() (string, error) { return value, nil }))...)
	}
	a, b := mutex("a"), mutex("b", redsync.WithSetNXOnExtend())
	tryLock := func(m *redsync.Mutex) func() (bool, error) { return func() (bool, error) { return true, m.TryLock() } }
	for _, step := range []func() (bool, error){
		tryLock(a), tryLock(b), a.Extend, b.Extend, b.Unlock, a.Unlock, a.Unlock, a.Extend, b.Extend, b.Extend, tryLock(a), b.Unlock,
	} {
		_, _ = step() // the recorder has the replies
	}
	return replies.all
}

// A recorder is a hook of go-redis. It leaves out NOSCRIPT, which coordd does not need for a known script (rule S3).
type recorder struct{ all []string }

func (*recorder) DialHook(next goredis.DialHook) goredis.DialHook { return next }

func (*recorder) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}

func (r *recorder) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		err := next(ctx, cmd)
		if !goredis.HasErrorPrefix(err, "NOSCRIPT") {
			text := cmd.String()
			r.all = append(r.all, fmt.Sprint(strings.TrimSuffix(cmd.Name(), "sha"), text[strings.LastIndex(text, ": "):], err))
		}
		return err
	}
}
