package data

import (
	"errors"
	"strings"
	"testing"

	"coordd.dev/internal/cli/app"
)

func TestOldClusterIsBlamedOnALargeCapacity(t *testing.T) {
	for capacity, blamed := range map[int]bool{65_536: false, 65_537: true} {
		err := explainCapacity(app.SessionError("send jobs", errors.ErrUnsupported), capacity)
		if strings.Contains(err.Error(), "capacity above 65536; upgrade all nodes") != blamed {
			t.Errorf("with capacity %d: %v", capacity, err)
		}
	}
}
