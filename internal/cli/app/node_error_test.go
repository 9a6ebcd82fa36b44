package app_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/testenv"
)

func TestProxyErrorPageIsOmitted(t *testing.T) {
	testenv.System(t)
	for code, want := range map[int]struct{ reason, hint string }{
		http.StatusBadGateway: {"HTTP status 502 (Bad Gateway)", endpoint.CheckNodesHint},
		http.StatusNotFound:   {"HTTP status 404 (Not Found)", endpoint.WrongPortHint},
	} {
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<html>error: no upstream</html>", code)
		}))
		proxy.Config.Protocols = new(http.Protocols)
		proxy.Config.Protocols.SetUnencryptedHTTP2(true)
		proxy.Start()
		t.Cleanup(proxy.Close)
		err := new(app.App).CallNode(t.Context(), proxy.Listener.Addr().String(), func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
			return err
		})
		if f := app.CallError("status", "proxy", err); f.Reason != want.reason || f.Hint != want.hint {
			t.Errorf("the failure is %q, want %+v", f, want)
		}
	}
}
