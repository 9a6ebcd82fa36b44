package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// A leak takes some more of a resource under a new name, or waits for it, as a program with a bug does.
type leak func(name string) error

// smallLimits are those of the cluster. A team has half of each, and meets that of a resource before those that it needs for it.
const smallLimits = `{"sessions":20, "redis_keys":10, "holds":20, "leaderships":6, "waits":16, "waiting_bytes":6000, "context_holds":6,
	"semaphores":6, "slot_ranges":10, "limiters":6, "reservations":6, "waitgroups":6, "onces":20, "once_bytes":800000,
	"maps":6, "map_bytes":8000, "channels":6, "channel_bytes":12000}`

const leakedValue, leakedResult = 990, 60_000 // bytes

// shared returns the name of the one object that a leak uses again and again.
func shared(name string) string { return path.Dir(name) + "/shared" }

func errorOf[T any](_ T, err error) error { return err }

// goLeaks returns the leaks of the Go client, which uses a stream, by their resources.
func (c *teamsCluster) goLeaks(ctx context.Context, team string) map[string]leak {
	cl := dial(ctx, c.t, c.Cluster, client.WithCredentialsFile(c.principals[team].TokenFile), client.WithOnLost(func(*client.LostError) {}))
	closeAfter := func(cl *client.Client) { c.closers = append(c.closers, cl) }
	closeAfter(cl)
	value := strings.Repeat("v", leakedValue)
	receive := func(ctx context.Context, name string) error {
		return errorOf(client.NewChan[string](cl, shared(name), 1).RecvAck(ctx))
	}
	once := func(size int) leak {
		return func(name string) error {
			return errorOf(client.OnceValueContext(cl, name, func(context.Context, client.Token) (string, error) { return strings.Repeat("r", size), nil })(ctx))
		}
	}
	return map[string]leak{
		"sessions": func(string) error {
			s, err := cl.NewSession(ctx)
			if err == nil {
				closeAfter(s)
			}
			return err
		},
		"holds":         func(n string) error { return errorOf(cl.Mutex(n).LockContext(ctx)) },
		"leaderships":   func(n string) error { return errorOf(cl.Election(n).Campaign(ctx, "")) },
		"waits":         func(n string) error { return receive(ctx, n) },
		"waiting_bytes": func(n string) error { return client.NewChan[string](cl, shared(n), 0).SendContext(ctx, value) },
		"context_holds": func(n string) error {
			return cl.Mutex(n).Do(ctx, func(ctx context.Context, _ client.Token) error { return receive(ctx, n) })
		},
		"semaphores":    func(n string) error { return cl.Semaphore(n, 1).Do(ctx, 1, func(context.Context) error { return nil }) },
		"slot_ranges":   func(n string) error { return errorOf(cl.Semaphore(shared(n), 99).AcquireHold(ctx, 1)) },
		"limiters":      func(n string) error { return cl.Limiter(n, 0.001, 1).Wait(ctx) },
		"reservations":  func(n string) error { return errorOf(cl.Limiter(shared(n), 0.001, 1).ReserveContext(ctx, 1)) },
		"waitgroups":    func(n string) error { return cl.WaitGroup(n).AddContext(ctx, 1) },
		"onces":         once(0),
		"once_bytes":    once(leakedResult),
		"maps":          func(n string) error { return client.NewMap[int, int](cl, n).StoreContext(ctx, 1, 1) },
		"map_bytes":     func(n string) error { return client.NewMap[string, string](cl, shared(n)).StoreContext(ctx, n, value) },
		"channels":      func(n string) error { return client.NewChan[int](cl, n, 1).SendContext(ctx, 1) },
		"channel_bytes": func(n string) error { return client.NewChan[string](cl, shared(n), 99).SendContext(ctx, value) },
	}
}

// A unaryPort sends the JSON of a request to a method or its route, and returns the JSON of the answer.
type unaryPort func(ctx context.Context, token, method, route string, request []byte) ([]byte, error)

func (c *teamsCluster) overGRPC(ctx context.Context, token, method, _ string, request []byte) ([]byte, error) {
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("coord.v1." + strings.Replace(method, "/", ".", 1)))
	if err != nil {
		return nil, err
	}
	m := found.(protoreflect.MethodDescriptor)
	in, out := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
	if err := protojson.Unmarshal(request, in); err != nil {
		return nil, err
	}
	err = c.conn.Invoke(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token), "/coord.v1."+method, in, out)
	return []byte(protojson.Format(out)), err
}

func (c *teamsCluster) overJSON(ctx context.Context, token, _, route string, request []byte) ([]byte, error) {
	return httpCall(ctx, http.MethodPost, c.Nodes()[0].Client+"/v1/"+route, token, string(request))
}

func httpCall(ctx context.Context, method, url, token, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
	response, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, errors.New(string(answer))
	}
	return answer, err
}

// unaryLeaks is goLeaks for a session without a stream, whose calls cannot carry holds.
func (c *teamsCluster) unaryLeaks(ctx context.Context, team string, port unaryPort) map[string]leak {
	type fields = map[string]any
	open := func() ([]byte, error) {
		return port(ctx, c.principals[team].Token, "SessionService/OpenSession", "sessions:open", []byte(`{"ttl":"3600s"}`))
	}
	var session struct{ Lease json.RawMessage }
	opened, err := open()
	testenv.Must(c.t, err, json.Unmarshal(opened, &session))
	call := func(method, route string, f fields) error {
		if f["lease"] = session.Lease; f["request_id"] == nil {
			f["request_id"] = rand.Text()
		}
		request, err := json.Marshal(f)
		return errors.Join(err, errorOf(port(ctx, c.principals[team].Token, method, route, request)))
	}
	send := func(name string, capacity, size int) error {
		return call("ChannelService/Send", "channels:send", fields{"name": name, "capacity": capacity, "element": make([]byte, size), "wait_limit": "600s"})
	}
	store := func(name, key string, size int) error {
		return call("MapService/Update", "maps:update", fields{"op": fields{"name": name, "verb": "MAP_VERB_STORE", "key": []byte(key), "value": make([]byte, size)}})
	}
	reserve := func(name string) error {
		return call("LimiterService/ReserveTokens", "limiters:reserve", fields{"name": name, "bucket": fields{"rate": 0.001, "burst": 1}})
	}
	once := func(name string, size int) error {
		if err := call("OnceService/Begin", "onces:begin", fields{"name": name, "request_id": name}); err != nil {
			return err
		}
		return call("OnceService/Complete", "onces:complete", fields{"run": name, "result": make([]byte, size), "end": 1})
	}
	semaphore := func(method, name string) error {
		return call("SemaphoreService/"+method, "semaphores:"+strings.ToLower(method), fields{"name": name, "limit": 99})
	}
	return map[string]leak{
		"sessions":      func(string) error { return errorOf(open()) },
		"holds":         func(n string) error { return call("LockService/Lock", "locks:lock", fields{"names": []string{n}}) },
		"leaderships":   func(n string) error { return call("ElectionService/Campaign", "elections:campaign", fields{"name": n}) },
		"waits":         func(n string) error { return send(shared(n), 0, 0) },
		"waiting_bytes": func(n string) error { return send(shared(n), 0, leakedValue) },
		"semaphores":    func(n string) error { return semaphore("Resize", n) },
		"slot_ranges":   func(n string) error { return semaphore("Acquire", shared(n)) },
		"limiters":      reserve,
		"reservations":  func(n string) error { return reserve(shared(n)) },
		"waitgroups": func(n string) error {
			return call("WaitGroupService/Add", "waitgroups:add", fields{"name": n, "delta": 1})
		},
		"onces":         func(n string) error { return once(n, 0) },
		"once_bytes":    func(n string) error { return once(n, leakedResult) },
		"maps":          func(n string) error { return store(n, "k", 1) },
		"map_bytes":     func(n string) error { return store(shared(n), n, leakedValue) },
		"channels":      func(n string) error { return send(n, 1, 1) },
		"channel_bytes": func(n string) error { return send(shared(n), 99, leakedValue) },
	}
}

// redisLeaks is goLeaks for the Redis port.
func (c *teamsCluster) redisLeaks(ctx context.Context, team string) map[string]leak {
	r := redis.NewClient(&redis.Options{Addr: c.Nodes()[0].Redis, Password: c.principals[team].Token, ReadTimeout: time.Minute, MaxRetries: -1})
	c.closers = append(c.closers, r)
	take := func(name string) error { return r.SetNX(ctx, name, "v", 0).Err() }
	lock := c.unaryLeaks(ctx, team, c.overGRPC)["holds"]
	return map[string]leak{
		"redis_keys": take,
		"holds": func(name string) error { // the team has fewer keys than holds
			for i := 0; team == "a" && lock(fmt.Sprint(name, "/", i)) == nil; i++ {
			}
			return take(name)
		},
	}
}
