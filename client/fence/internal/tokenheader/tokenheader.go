// Package tokenheader parses the fencing token sent with a request. HTTP headers and gRPC metadata use
// the same format: a single decimal number.
package tokenheader

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"coordd.dev/client"
)

// maxQuoted limits how many characters of an invalid value appear in an error message.
const maxQuoted = 40

// Parse extracts the token from a header's values. The ok result is false if there are no values.
func Parse(values []string) (t client.Token, ok bool, err error) {
	switch len(values) {
	case 0:
		return 0, false, nil
	case 1:
	default:
		return 0, false, errors.New("there is more than one value")
	}
	n, err := strconv.ParseUint(values[0], 10, 63)
	if err != nil || n == 0 {
		return 0, false, fmt.Errorf("%.*q is not a decimal number from 1 to %d", maxQuoted, values[0], math.MaxInt64)
	}
	return client.Token(n), true, nil
}
