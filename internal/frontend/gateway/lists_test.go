package gateway_test

import (
	"net/http"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

func TestLongListIsClipped(t *testing.T) {
	body := `{"arms": [` + strings.Repeat("{},", 340_000) + `{}], "requestId": "r"}`
	for _, trailer := range []string{"", "text after the message"} {
		r := &recorder{response: new(coordv1.SelectResponse)}
		request(t, serve(t, r.handle), http.MethodPost, "/v1/objects:select", body+trailer)
		if got, _ := r.request.(*coordv1.SelectRequest); len(got.GetArms()) != core.MaxArms+1 || got.GetRequestId() != "r" {
			t.Errorf("the server got %d arms and the request id %q", len(got.GetArms()), got.GetRequestId())
		}
	}
}
