package clients_test

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// After its node fails, a client renews on the connection that it has kept open to another node (rule K29). That is not
// the next endpoint, which rejects all requests and keeps no connections.
func TestStandbyConnection(t *testing.T) {
	needFull(t)
	t.Parallel()
	forEachLanguage(t, func(t *testing.T, l language) {
		type arrival struct{ node, uri, from string }
		var arrivals inbox[arrival]
		responses := map[string]object{
			openPath: {"lease": lease(1)}, renewPath: {"renewals": []string{"RENEWAL_RENEWED"}}, closePath: {},
			"locks:lock": {"token": "7"}, "leader": {"term": "1"},
		}
		var servers []*httptest.Server
		var endpoints []string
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
			servers, endpoints = append(servers, server), append(endpoints, server.Listener.Addr().String())
		}
		ctx, ca := testContext(t), filepath.Join(t.TempDir(), "ca.pem")
		testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: servers[0].Certificate().Raw}), 0o600))
		l.connect(ctx, t, strings.Join(endpoints, ","), object{"ttl": 8}, "COORD_CACERT="+ca).must(lock("a"), "held")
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
