package rpcerror

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestStrip(t *testing.T) {
	inner := &Error{"read a: b; c", io.EOF, "retry"}
	for want, err := range map[string]error{
		"EOF":                            io.EOF,
		"EOF; retry":                     &Error{"load", inner, ""},
		"EOF; give up":                   &Error{"load", inner, "give up"},
		"late: read a: b; c: EOF; retry": &Error{"load", fmt.Errorf("late: %w", inner), ""},
	} {
		if got := Strip(err); got.Error() != want || !errors.Is(got, io.EOF) {
			t.Errorf("Strip(%q) = %q, want %q wrapping EOF", err, got, want)
		}
	}
}

func TestFromStatus(t *testing.T) {
	for _, c := range []struct {
		domain, message string
		metadata        map[string]string
		want            [3]string
	}{
		{Domain, "ignored", map[string]string{"op": "lock a: b; c", "cause": "busy", "hint": "wait"}, [3]string{"lock a: b; c", "busy", "wait"}},
		{"proxy.test", "upstream: reset; 502", nil, [3]string{"", "upstream: reset; 502", ""}},
	} {
		s, err := status.New(codes.Aborted, c.message).WithDetails(&errdetails.ErrorInfo{Domain: c.domain, Metadata: c.metadata})
		if err != nil {
			t.Fatal(err)
		}
		e := FromStatus(s.Err())
		if got := [3]string{e.Op, e.Cause.Error(), e.Hint}; got != c.want {
			t.Errorf("%s: got %q, want %q", c.message, got, c.want)
		}
	}
}
