package run

import (
	"math"

	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/input"
)

// A tokenRate is a number of tokens per second. As a flag, it accepts rates such as 100/m or 5/10s.
type tokenRate float64

// unlimited is the rate that allows everything.
const unlimited tokenRate = math.MaxFloat64

// Type returns the placeholder that help texts show for the value.
func (r *tokenRate) Type() string { return "RATE" }

// String returns "0" for no rate, because pflag then shows no default in help texts.
func (r *tokenRate) String() string { return display.Rate(float64(*r)) }

// Set parses the value of the flag.
func (r *tokenRate) Set(s string) error {
	v, err := input.ParseRate(s)
	*r = tokenRate(v)
	return err
}
