package clients_test

import (
	"context"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"coordd.dev/internal/testenv"
)

// holderResponses returns the responses, by path, that let a client hold a lock.
func holderResponses() map[string]object {
	return map[string]object{
		openPath: {"lease": lease(1)}, renewPath: {"renewals": []string{"RENEWAL_RENEWED"}}, closePath: {},
		"locks:lock": {"token": "7"}, "leader": {"term": "1"},
	}
}

// connectTLS starts a client with a TTL of 8 s whose endpoints are the servers.
func connectTLS(ctx context.Context, t *testing.T, l language, servers []*httptest.Server) *driver {
	t.Helper()
	var endpoints []string
	for _, server := range servers {
		endpoints = append(endpoints, server.Listener.Addr().String())
	}
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: servers[0].Certificate().Raw}), 0o600))
	return l.connect(ctx, t, strings.Join(endpoints, ","), object{"ttl": 8}, "COORD_CACERT="+ca)
}

// After its node fails, a client renews on the connection that it has kept open to another node (rule K29). That is not
// the next endpoint, which rejects all requests and keeps no connections.
func TestStandbyConnection(t *testing.T) {
	needFull(t)
	t.Parallel()
	forEachLanguage(t, func(t *testing.T, l language) {
		type arrival struct{ node, uri, from string }
		var arrivals inbox[arrival]
		responses := holderResponses()
		var servers []*httptest.Server
		for _, node := range []string{"A", "B", "C"} {
			server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				uri := strings.TrimPrefix(r.RequestURI, "/v1/")
				arrivals.add(arrival{node, uri, r.RemoteAddr})
				if responses[uri] == nil || node == "B" {
					w.Header().Set("Connection", "close")
					w.WriteHeader(http.StatusNotFound)
				}
				_, _ = io.WriteString(w, encode(responses[uri]))
			}))
			t.Cleanup(server.Close)
			servers = append(servers, server)
		}
		ctx := testContext(t)
		connectTLS(ctx, t, l, servers).must(lock("a"), "held")
		await := func(uri, nodes string) arrival {
			a, err := arrivals.take(ctx, func(a arrival) bool { return a.uri == uri && strings.Contains(nodes, a.node) })
			testenv.Must(t, err)
			return a
		}

		standby := await("leader", "C")
		for _, a := range arrivals.all() { // discard the earlier renewals
			if a.uri == renewPath {
				await(renewPath, "ABC")
			}
		}
		await(renewPath, "A") // so that the next one cannot race with the standby's response
		servers[0].Close()
		if got := await(renewPath, "BC"); got.node != "C" || got.from != standby.from {
			t.Errorf("the first renewal after the failure was %v, want it on the connection of %v", got, standby)
		}
	})
}

// The first renewal at each remaining node gets no response, as if a firewall had dropped the idle connection.
func TestRenewalsReplaceSilentStandbyConnections(t *testing.T) {
	needFull(t)
	t.Parallel()
	forEachLanguage(t, func(t *testing.T, l language) {
		var renewals inbox[string]
		responses := holderResponses()
		var servers []*httptest.Server
		for _, node := range []string{"A", "B", "C"} {
			var tried atomic.Bool
			server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch uri := strings.TrimPrefix(r.RequestURI, "/v1/"); {
				case responses[uri] == nil:
					w.WriteHeader(http.StatusNotFound)
				case uri == renewPath && node != "A" && !tried.Swap(true):
					<-t.Context().Done()
				default:
					_, _ = io.WriteString(w, encode(responses[uri]))
					if uri == renewPath {
						renewals.add(node)
					}
				}
			}))
			t.Cleanup(server.Close)
			servers = append(servers, server)
		}
		ctx := testContext(t)
		connectTLS(ctx, t, l, servers).must(lock("a"), "held")
		servers[0].Close()
		for range 2 { // the second renewal shows that the first was in time
			_, err := renewals.take(ctx, func(node string) bool { return node != "A" })
			testenv.Must(t, err)
		}
	})
}
