package load

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"coordd.dev/test/jepsen-lite/history"
)

// A mapReader reads the maps of the map workload with JSON. The Go client leaves a deposed leader quickly, but a
// mapReader keeps asking every node.
type mapReader struct {
	mapUser
	http *http.Client
}

// A mapResponse has the fields of all responses that a mapReader uses.
type mapResponse struct {
	Found   bool
	Value   []byte
	Entries []struct {
		Key, Value []byte
		Revision   int64 `json:",string"`
	}
	Objects []struct {
		Held int64 `json:",string"`
	}
}

func readMapsAtAnyNode(ctx context.Context, w *Worker) {
	r := &mapReader{mapUser{Worker: w}, &http.Client{Transport: &http.Transport{DialContext: w.DialHTTP}}}
	defer r.http.CloseIdleConnections()
	w.Pace *= 4
	w.repeat(ctx, r.read)
}

// read records one read at a random node.
func (r *mapReader) read(ctx context.Context) {
	r.number = period(mapPeriod)
	ctx, cancel := context.WithTimeout(ctx, r.TTL)
	defer cancel()
	switch r.Rand.IntN(3) {
	case 0:
		_, _ = r.record(history.Op{Object: r.object(), Verb: "load", Key: r.randomKey(6)}, func(o *history.Op) error {
			got, err := r.get(ctx, "maps:load", url.Values{"name": {o.Object}, "key": {base64.StdEncoding.EncodeToString([]byte(o.Key))}})
			o.Value, o.Found = decodeValue(got.Value), got.Found
			return err
		})
	case 1:
		_, _ = r.record(history.Op{Object: r.object(), Verb: "range"}, func(o *history.Op) error {
			got, err := r.get(ctx, "maps:range", url.Values{"name": {o.Object}})
			for _, e := range got.Entries {
				o.Entries = append(o.Entries, history.Pair{Key: string(e.Key), Value: decodeValue(e.Value), N: e.Revision})
			}
			return err
		})
	default:
		_, _ = r.record(history.Op{Object: r.listedObject(), Verb: "listed", Key: listedKey}, func(o *history.Op) error {
			got, err := r.get(ctx, "objects", url.Values{"kind": {"KIND_MAP"}, "prefix": {o.Object}})
			o.Found = len(got.Objects) > 0 && got.Objects[0].Held > 0
			return err
		})
	}
}

// decodeValue decodes a string that the Go client has stored. It returns anything else unchanged, for the checker to
// report.
func decodeValue(data []byte) string {
	value := string(data)
	_ = json.Unmarshal(data, &value)
	return value
}

func (r *mapReader) get(ctx context.Context, route string, query url.Values) (got mapResponse, err error) {
	address := "http://" + r.Endpoints[r.Rand.IntN(len(r.Endpoints))] + "/v1/" + route + "?" + query.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return got, fmt.Errorf("get %s: %w", route, err)
	}
	resp, err := r.http.Do(req)
	if err != nil {
		return got, fmt.Errorf("get %s: %w", route, err)
	}
	if err = errors.Join(json.NewDecoder(resp.Body).Decode(&got), resp.Body.Close()); resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	if err != nil {
		return mapResponse{}, fmt.Errorf("get %s: %w", route, err)
	}
	return got, nil
}
