package app_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

func TestProxyErrorPageIsOmitted(t *testing.T) {
	testenv.System(t)
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<html>error: no upstream</html>", http.StatusBadGateway)
	}))
	proxy.Config.Protocols = new(http.Protocols)
	proxy.Config.Protocols.SetUnencryptedHTTP2(true)
	proxy.Start()
	defer proxy.Close()
	conn, err := grpc.NewClient(proxy.Listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = coordv1.NewClusterServiceClient(conn).Status(t.Context(), &coordv1.StatusRequest{})
	if got, want := app.CallError("status", "proxy", err).Reason, "HTTP status 502 (Bad Gateway)"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}
