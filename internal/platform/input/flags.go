package input

import (
	"strconv"
	"strings"
	"time"
)

// A DurationFlag is a flag value that is parsed with [ParseDuration].
type DurationFlag time.Duration

// Set implements pflag.Value.
func (d *DurationFlag) Set(s string) error {
	v, err := ParseDuration(s)
	if err == nil {
		*d = DurationFlag(v)
	}
	return err
}

// String implements pflag.Value. It formats a zero duration as "0", so that pflag omits the default from
// the help text.
func (d *DurationFlag) String() string {
	switch v := time.Duration(*d); {
	case v == 0:
		return "0"
	case v%Day == 0:
		return strconv.FormatInt(int64(v/Day), 10) + "d"
	default:
		return v.String()
	}
}

// Type implements pflag.Value.
func (d *DurationFlag) Type() string { return "duration" }

// A ListFlag is a flag value that is parsed with [List]. Repeating the flag appends to the list.
type ListFlag []string

// Set implements pflag.Value. Items may be enclosed in double quotes.
func (l *ListFlag) Set(s string) error {
	*l = append(*l, List(strings.ReplaceAll(s, `"`, ""))...)
	return nil
}

// String returns the list in a form that Set accepts.
func (l *ListFlag) String() string { return strings.Join(*l, ",") }

// Type implements pflag.Value.
func (l *ListFlag) Type() string { return "strings" }
