package redact_test

import (
	"fmt"
	"strings"
	"testing"

	"coordd.dev/internal/server/redact"
)

func TestText(t *testing.T) {
	r := redact.New([]byte("key"), false)
	r.AddSecrets("hunter2", "abc")
	r.AddNames("orders/42", "host-a", "n1")
	r.Except("host-a")
	order := r.Name("orders/42")
	for text, want := range map[string]string{
		"lock orders/42: busy":                   "lock " + order + ": busy",
		`lock "orders/42" at host-a`:             `lock "` + order + `" at host-a`,
		"the password is hunter2.":               "the password is (hidden).",
		"dial http://me:pass@10.0.0.1:4317/x":    "dial http://(hidden)@10.0.0.1:4317/x",
		"authorization: Bearer abcdef.ghi-jkl==": "authorization: Bearer (hidden)",
		"orders/421 abc n1":                      "orders/421 abc n1",
	} {
		if got := r.Text(text); got != want {
			t.Errorf("Text(%q) = %q, want %q", text, got, want)
		}
	}
	if other := redact.New(nil, false); other.Name("orders/42") == order || !strings.HasPrefix(order, "name-") {
		t.Errorf("a random key gives the same hash, %s", order)
	}
}

// With names, secrets are still removed.
func TestKeepNames(t *testing.T) {
	r := redact.New(nil, true)
	r.AddSecrets("hunter2")
	if got := r.Text(`lock "orders/42" of hunter2`) + r.Name("orders/42"); got != `lock "orders/42" of (hidden)orders/42` {
		t.Errorf("%q", got)
	}
}

func TestMetrics(t *testing.T) {
	const format = `a{client="cluster"} 1` + "\n" + `a{client="%s",resource="maps"} 1` + "\n" + `b{channel="%s"} 2`
	text, r := fmt.Sprintf(format, "principal a", `x\",y=\"z\\`), redact.New(nil, false)
	if got, want := r.Metrics(text), fmt.Sprintf(format, r.Name("principal a"), r.Name(`x",y="z\`)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := redact.New(nil, true).Metrics(text); got != text {
		t.Errorf("with names: got %s, want %s", got, text)
	}
}
