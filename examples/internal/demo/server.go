package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"coordd.dev/client/fence"
)

// A Func is a call to a system outside the cluster, such as a database. The scenario runs that system
// with [Handler], so that it outlives the processes that are killed. Roles reach it with [Remote].
type Func[In, Out any] func(context.Context, In) (Out, error)

// Handler serves f with JSON. The ctx of f ends if its caller dies.
func Handler[In, Out any](f Func[In, Out]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		body, err := io.ReadAll(r.Body)
		if err := errors.Join(err, json.Unmarshal(body, &in)); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		switch out, err := f(r.Context(), in); {
		case errors.Is(err, fence.ErrStale):
			w.WriteHeader(http.StatusConflict)
		case err != nil:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		default:
			_ = json.NewEncoder(w).Encode(out) // the caller notices an incomplete answer
		}
	}
}

// Remote returns a function that calls the [Handler] at url. Errors arrive as text, except [fence.ErrStale].
func Remote[In, Out any](url string) Func[In, Out] {
	return func(ctx context.Context, in In) (out Out, _ error) {
		body, err := json.Marshal(in)
		if err != nil {
			return out, err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
		if err != nil {
			return out, err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return out, err
		}
		defer response.Body.Close()
		switch body, err = io.ReadAll(response.Body); {
		case err != nil:
			return out, err
		case response.StatusCode == http.StatusConflict:
			return out, fence.ErrStale
		case response.StatusCode != http.StatusOK:
			return out, fmt.Errorf("call %s: %s", url, bytes.TrimSpace(body))
		}
		err = json.Unmarshal(body, &out)
		return out, err
	}
}
