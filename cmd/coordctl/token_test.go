package main

import (
	"bytes"
	"strings"
	"testing"

	"coordd.dev/internal/cli/app"
)

// A token file that does not exist, and a token that would be sent in plain text, are usage errors. 0.0.0.0 is no
// loopback address, but leads to this machine if the check fails.
func TestTokenFileIsNeeded(t *testing.T) {
	for _, c := range []struct {
		args    []string
		environ []string
		want    string
	}{
		{[]string{"--token-file", "/none", "get", "locks"}, nil, "open /none"},
		{[]string{"get", "locks"}, []string{"COORD_TOKEN_FILE=/none"}, "open /none"},
		{[]string{"--token-file", "/none", "--insecure-allow-remote", "--endpoints", "0.0.0.0:1", "get", "locks"}, nil, "a token must not be sent there without TLS"},
	} {
		var out, errs bytes.Buffer
		if code := execute(t.Context(), c.args, nil, &out, &errs, c.environ); code != app.ExitUsage || !strings.Contains(errs.String(), c.want) {
			t.Errorf("%v: exit code %d: %s", c.args, code, &errs)
		}
	}
}
