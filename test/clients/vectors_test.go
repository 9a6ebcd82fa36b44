package clients_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
)

const (
	vectorDir   = root + "/clients/vectors"
	repliesFile = vectorDir + "/replies.json"
)

// A vector is a script. doc.go describes its fields and those of its steps.
type vector struct {
	Name   string
	Rules  []string
	Client object
	Env    map[string]string
	Steps  []object
}

// isHeavy reports whether a vector makes so many calls that the leases of other vectors would suffer.
func (v vector) isHeavy() bool {
	return slices.ContainsFunc(v.Steps, func(s object) bool {
		times, _ := s["times"].(float64)
		return times > 500
	})
}

type step struct {
	Do, Result, Request, Answer, Write string
	Automatic                          object
	Replace                            map[string]object
	Quiet, Wait                        float64

	At, As, Of   string
	Session      int
	Sessions     []int
	Body         object
	Headers      map[string]string
	Prefer       float64
	Repeats      bool
	Reply        any
	ReplyHeaders map[string]string `json:"reply_headers"`
	Mentions     []string
	Omits        string
	Stopwatch    bool
	After        float64
	Times        int

	fields object
}

// protocolFields returns the command or the result in a step.
func (s step) protocolFields() object {
	fields := maps.Clone(s.fields)
	for _, name := range []string{"mentions", "omits", "stopwatch", "after", "times"} {
		delete(fields, name)
	}
	return fields
}

// expand returns a step as many times as it is played.
func expand(t *testing.T, fields object) (steps []step) {
	t.Helper()
	times, _ := fields["times"].(float64)
	for i := range max(1, int(times)) {
		s := step{fields: substitute(fields, strings.NewReplacer("$i", strconv.Itoa(i+1)))}
		decode := decodeStrictly
		if fields["do"] != nil || fields["result"] != nil {
			decode = json.Unmarshal // the other fields are for the driver
		}
		testenv.Must(t, decode([]byte(encode(s.fields)), &s))
		steps = append(steps, s)
	}
	return steps
}

// substitute returns a copy of v with other texts.
func substitute[T any](v T, variables *strings.Replacer) (out T) {
	if err := json.Unmarshal([]byte(variables.Replace(encode(v))), &out); err != nil {
		panic(err) // no variable contains a quote
	}
	return out
}

func decodeStrictly(text []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return decoder.Decode(v)
}

func readJSON[T any](t *testing.T, file string) (v T) {
	t.Helper()
	text, err := os.ReadFile(file)
	testenv.Must(t, err)
	if err := decodeStrictly(text, &v); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return v
}

func readReplies(t *testing.T) map[string]reply { return readJSON[map[string]reply](t, repliesFile) }

func readVectors(t *testing.T) (vectors []vector) {
	files, err := filepath.Glob(vectorDir + "/*.json")
	testenv.Must(t, err)
	for _, file := range files {
		if file != repliesFile {
			vectors = append(vectors, readJSON[[]vector](t, file)...)
		}
	}
	return vectors
}

// reserveAddress returns an address at which nothing listens until the end of the test.
func reserveAddress(t *testing.T) string {
	block, err := ports.Reserve(1)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, block.Close()) })
	return block.Addresses()[0]
}

func TestVectors(t *testing.T) {
	needFull(t)
	vectors, down := readVectors(t), reserveAddress(t)
	for _, l := range installedLanguages(t) {
		for _, v := range vectors {
			t.Run(l.name+"/"+v.Name, func(t *testing.T) {
				if !v.isHeavy() {
					t.Parallel()
				}
				if err := v.run(t, l, down); err != nil {
					t.Errorf("rules %v: %v", v.Rules, err)
				}
			})
		}
	}
}

// The vectors name all rules of clients/README.md for which drivers have commands, and no others.
func TestVectorsCoverRules(t *testing.T) {
	page, err := os.ReadFile(root + "/clients/README.md")
	testenv.Must(t, err)
	documented, named := map[string]bool{}, map[string]bool{}
	for _, m := range regexp.MustCompile(`\*\*(K\d+)\.\*\*`).FindAllSubmatch(page, -1) {
		documented[string(m[1])] = true
	}
	// Each client tests these rules itself. K29 needs TLS (see TestStandbyConnection), and K34 and K35 depend on timing.
	for _, rule := range []string{"K11", "K12", "K13", "K15", "K16", "K17", "K19", "K20", "K21", "K22", "K23", "K24", "K25", "K26", "K29", "K34", "K35"} {
		named[rule] = true
	}
	for _, v := range readVectors(t) {
		if len(v.Rules) == 0 {
			t.Errorf("%q names no rule", v.Name)
		}
		for _, rule := range v.Rules {
			named[rule] = true
		}
	}
	if len(documented) == 0 || !maps.Equal(documented, named) {
		t.Errorf("the rules are %v, but the vectors name %v", slices.Sorted(maps.Keys(documented)), slices.Sorted(maps.Keys(named)))
	}
}

// Each reply of a vector is a message of the protocol, or has a name that exists.
func TestVectorsFollowProtocol(t *testing.T) {
	replies := readReplies(t)
	checkReply := func(path string, reply any) error {
		types, known := messages[path]
		if !known {
			return fmt.Errorf("the path %q is unknown", path)
		}
		if name, ok := reply.(string); ok {
			if replies[name].Status == 0 && !slices.Contains([]string{"normal", "silence", "drop"}, name) {
				return fmt.Errorf("the reply %q is unknown", name)
			}
		} else if reply != nil {
			normal, err := normalize([]byte(encode(reply)), types.response)
			return errors.Join(err, compare("the server's form of the reply", normal, reply))
		}
		return nil
	}
	for _, v := range readVectors(t) {
		var faults []error
		paths := map[string]string{} // by label
		for _, fields := range v.Steps {
			s := expand(t, fields)[0]
			switch {
			case s.Request != "":
				paths[s.As] = s.Request
				faults = append(faults, checkReply(s.Request, s.Reply))
			case s.Answer != "":
				faults = append(faults, checkReply(paths[s.Answer], s.Reply))
			}
			for path, reply := range s.Automatic {
				faults = append(faults, checkReply(path, reply))
			}
		}
		if err := errors.Join(faults...); err != nil {
			t.Errorf("%s: %v", v.Name, err)
		}
	}
}

// Each error in replies.json has a reason of the protocol, and codes that belong together.
func TestErrorRepliesFollowProtocol(t *testing.T) {
	for name, reply := range readReplies(t) {
		if reply.Body == nil {
			continue
		}
		var body struct {
			Error struct {
				Code, Status    codes.Code // the first is a number, the second its name
				Reason, Message string
				Metadata        map[string]string
				Repeat          bool
				RetryAfter      string `json:"retry_after"`
			}
		}
		testenv.Must(t, decodeStrictly([]byte(encode(reply.Body)), &body))
		e := body.Error
		if e.Code != e.Status || runtime.HTTPStatusFromCode(e.Code) != reply.Status {
			t.Errorf("%s: the codes %d, %v and %d do not belong together", name, e.Code, e.Status, reply.Status)
		}
		if _, known := coordv1.Reason_value["REASON_"+e.Reason]; !known && e.Reason != "" && e.Reason != "WAITING" {
			t.Errorf("%s: the protocol has no reason %s", name, e.Reason)
		}
		if _, err := time.ParseDuration(e.RetryAfter); e.RetryAfter != "" && err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
