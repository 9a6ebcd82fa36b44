package input

import (
	"strconv"
	"strings"
	"time"
)

// A DurationFlag is the value of a flag that [ParseDuration] reads.
type DurationFlag time.Duration

// Set implements pflag.Value.
func (d *DurationFlag) Set(s string) error {
	v, err := ParseDuration(s)
	if err == nil {
		*d = DurationFlag(v)
	}
	return err
}

// String returns "0" for no duration, because pflag then shows no default in help texts.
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

// A ListFlag is the value of a flag that [List] reads. Each use of the flag adds to it.
type ListFlag []string

// Set implements pflag.Value. Items may stand in double quotes.
func (l *ListFlag) Set(s string) error {
	*l = append(*l, List(strings.ReplaceAll(s, `"`, ""))...)
	return nil
}

// String returns a text from which Set makes the same list.
func (l *ListFlag) String() string { return strings.Join(*l, ",") }

// Type implements pflag.Value.
func (l *ListFlag) Type() string { return "strings" }
