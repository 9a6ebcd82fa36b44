package clients_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// A replay is one run of a vector.
type replay struct {
	ctx       context.Context
	script    *script
	driver    *driver
	file      string
	stopwatch time.Time
	last      map[string]*request // by path
	labelled  map[string]*request
}

// run replays a vector, and returns the first difference. Nothing listens at the address down.
func (v vector) run(t *testing.T, l language, down string) error {
	r := &replay{
		ctx: testContext(t), script: startScript(t), file: filepath.Join(t.TempDir(), "file"),
		last: map[string]*request{}, labelled: map[string]*request{},
	}
	nodes := r.script.addresses
	_, port, _ := net.SplitHostPort(nodes["A"])
	variables := strings.NewReplacer("$A", nodes["A"], "$B", nodes["B"], "$C", nodes["C"], "$PORT", port, "$DOWN", down, "$FILE", r.file,
		"$LONG", strings.Repeat("x", 8<<10))
	v.Client = merge(object{"do": "client", "id": "client", "endpoints": "$A,$B", "ttl": 60}, v.Client)
	v.Env = merge(map[string]string{"COORD_ENDPOINTS": "$C"}, v.Env) // no client may fall back on the default address
	v = substitute(v, variables)
	r.script.replies = substitute(readReplies(t), variables)
	testenv.Must(t, os.WriteFile(r.file, []byte("first-token\n"), 0o600))

	var env []string
	for name, value := range v.Env {
		env = append(env, name+"="+value)
	}
	r.driver = l.start(r.ctx, t, env...)
	r.ctx = r.driver.ctx
	steps := v.Steps
	if steps[0]["id"] != "client" { // else the vector expects another result
		steps = slices.Insert(steps, 0, object{"result": "ok", "id": "client"})
	}
	for name, value := range v.Client {
		if value == nil {
			delete(v.Client, name)
		}
	}
	for _, fields := range slices.Concat([]object{v.Client}, steps, []object{{"quiet": 0.05}}) {
		for _, s := range expand(t, fields) {
			if err := r.play(s); err != nil {
				return fmt.Errorf("step %s: %w\nother requests: %v\nother results: %v",
					encode(s.fields), err, r.script.requests.all(), r.driver.results.all())
			}
		}
	}
	return nil
}

func (r *replay) play(s step) error {
	switch {
	case s.Request != "":
		return r.expectRequest(s)
	case s.Result != "":
		return r.expectResult(s)
	case s.Quiet > 0:
		return r.expectQuiet(s)
	case s.Wait > 0:
		return pause(r.ctx, time.Until(r.stopwatch.Add(seconds(s.Wait))))
	}
	r.restartStopwatch(s)
	switch {
	case s.Answer != "":
		r.script.answer(r.labelled[s.Answer], s.Reply, s.ReplyHeaders)
	case s.Automatic != nil:
		r.script.automate(s.Automatic)
	case s.Replace != nil:
		r.script.replace(s.Replace)
	case s.Write != "":
		return os.WriteFile(r.file, []byte(s.Write), 0o600)
	default:
		return r.driver.send(s.protocolFields())
	}
	return nil
}

func (r *replay) restartStopwatch(s step) {
	if s.Stopwatch {
		r.stopwatch = time.Now()
	}
}

func (r *replay) checkTime(s step, at time.Time) error {
	if shown := at.Sub(r.stopwatch); s.After > 0 && shown < seconds(s.After) {
		return fmt.Errorf("it came too early, after %v", shown)
	}
	return nil
}

func (r *replay) expectResult(s step) error {
	got, err := r.driver.next(s.fields["id"])
	if err != nil {
		return err
	}
	faults := []error{compare("result", got.fields, s.protocolFields()), r.checkTime(s, got.at)}
	if s.Omits != "" && strings.Contains(got.String(), s.Omits) {
		faults = append(faults, fmt.Errorf("the result contains %q", s.Omits))
	}
	for _, text := range s.Mentions {
		if !strings.Contains(fmt.Sprint(got.fields["message"]), text) {
			faults = append(faults, fmt.Errorf("the message does not mention %q", text))
		}
	}
	if err := errors.Join(faults...); err != nil {
		return fmt.Errorf("got %v: %w", got, err)
	}
	r.restartStopwatch(s)
	return nil
}

func (r *replay) expectRequest(s step) error {
	got, err := r.script.requests.take(r.ctx, func(got *request) bool {
		if got.path == closePath && s.Session != 0 && !reflect.DeepEqual(got.body["lease"], lease(s.Session)) {
			return false // sessions may be closed in any order
		}
		return got.path == s.Request || got.fault != nil
	})
	if err != nil {
		return err
	}
	if got.fault != nil {
		return fmt.Errorf("got %v", got)
	}
	if err := errors.Join(r.checkRequest(s, got), r.checkTime(s, got.at)); err != nil {
		return fmt.Errorf("got %v: %w", got, err)
	}
	r.last[got.path], r.labelled[s.As] = got, got
	if body, ok := s.Reply.(object); ok && s.Sessions != nil { // the client may name the sessions in any order
		var renewals []any
		for _, session := range got.renewedSessions() {
			renewals = append(renewals, body["renewals"].([]any)[slices.Index(s.Sessions, session)])
		}
		s.Reply = object{"renewals": renewals}
	}
	r.restartStopwatch(s)
	r.script.answer(got, s.Reply, s.ReplyHeaders)
	return nil
}

func (r *replay) checkRequest(s step, got *request) error {
	faults := []error{compare("body", got.body, s.Body)}
	differs := func(format string, args ...any) { faults = append(faults, fmt.Errorf(format, args...)) }
	if s.At != "" && got.node != s.At {
		differs("it went to the wrong node")
	}
	if s.Session != 0 && !reflect.DeepEqual(got.body["lease"], lease(s.Session)) {
		differs("it does not have the lease of session %d", s.Session)
	}
	if renewed := got.renewedSessions(); s.Sessions != nil && !slices.Equal(slices.Sorted(slices.Values(renewed)), s.Sessions) {
		differs("it renews the sessions %v", renewed)
	}
	if s.Repeats && !reflect.DeepEqual(got.body, r.last[got.path].body) {
		differs("it does not repeat %v", r.last[got.path])
	}
	for name, want := range s.Headers {
		if value := got.header.Get(name); value != want {
			differs("the header %s is %q", name, value)
		}
	}
	wait, _ := strconv.ParseFloat(strings.TrimPrefix(got.header.Get("Prefer"), "wait="), 64)
	if s.Prefer != 0 && math.Abs(wait-s.Prefer) > 0.01 {
		differs("the header Prefer is %q", got.header.Get("Prefer"))
	}
	return errors.Join(faults...)
}

func (r *replay) expectQuiet(s step) error {
	if err := pause(r.ctx, seconds(s.Quiet)); err != nil {
		return err
	}
	unexpected := func(got *request) bool {
		return got.fault != nil || got.path == s.Of || s.Of == "" && got.path != closePath
	}
	if slices.ContainsFunc(r.script.requests.all(), unexpected) {
		return errors.New("there is an unexpected request")
	}
	if s.Of == "" && len(r.driver.results.all()) > 0 {
		return errors.New("there is an unexpected result")
	}
	return nil
}

// compare returns an error unless got has the fields of want, which may contain the patterns in doc.go.
func compare(name string, got, want any) error {
	same := reflect.DeepEqual(got, want)
	switch want := want.(type) {
	case object:
		fields, _ := got.(object)
		var faults []error
		for field := range want {
			faults = append(faults, compare(name+"."+field, fields[field], want[field]))
		}
		return errors.Join(faults...)
	case string:
		text, _ := got.(string)
		if limit, ok := strings.CutPrefix(want, "<="); ok {
			most, _ := time.ParseDuration(limit)
			d, _ := time.ParseDuration(text)
			same = 0 < d && d <= most
		} else if want == "*" {
			same = text != ""
		}
	}
	if !same {
		return fmt.Errorf("%s is %s, want %s", name, encode(got), encode(want))
	}
	return nil
}
