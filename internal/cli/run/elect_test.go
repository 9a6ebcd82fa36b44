package run

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/retry"
)

func TestCandidateFollowsErrorPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := []error{client.ErrLimit, retry.AfterParking(client.ErrForbidden), client.ErrForbidden, client.ErrInvalid}
		claim := electionClaim("primary", "", 0)
		claim.Acquire = func(context.Context, *client.Client) (_ Hold, err error) {
			err, errs = errs[0], errs[1:]
			return nil, err
		}
		r := newTestRunner(Options{quiet: true}, claim)
		r.Stderr = io.Discard
		if _, err := r.waitForHold(t.Context(), nil); err == nil || len(errs) > 0 {
			t.Errorf("the candidate returned %v before it saw %v", err, errs)
		}
	})
}
