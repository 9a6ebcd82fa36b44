package machine

import (
	"io"
	"strings"
	"testing"

	"coordd.dev/internal/core"
)

// A cluster can store more than MaxSnapshotBytes, so only the versions that have always had this limit keep it.
func TestRestoreOfAnySize(t *testing.T) {
	m, data := New(), strings.Repeat("x", MaxPieceBytes)
	m.Apply(1, 0, []Command{&Bootstrap{Cluster: "c"}, &Upgrade{Version: Version}, &RestoreBegin{ID: "r"}})
	var last RestoreResult
	for n := range uint64(MaxSnapshotBytes/MaxPieceBytes + 1) {
		last = m.stagePiece(&RestorePiece{ID: "r", N: n, Data: data})
	}
	if err := m.checkStaged(); last.Code != RestoreDone || err != nil {
		t.Errorf("the piece above the old limit got %v, %v", last.Code, err)
	}
	m.version = core.VersionOfLargeRestores - 1
	if got := m.stagePiece(&RestorePiece{ID: "r", N: uint64(m.staged.next()), Data: data}); got.Code != RestoreTooLarge {
		t.Errorf("at version %d, another piece got %v", m.version, got.Code)
	}
	if m.checkStaged() == nil {
		t.Errorf("version %d would load a snapshot with these pieces", m.version)
	}
}

// The pieces make room for the state that is read from them. A snapshot keeps its own.
func TestPiecesAreFreedAsTheyAreRead(t *testing.T) {
	staged := newStagedSnapshot("r")
	staged.pieces.Put(0, "ab")
	staged.pieces.Put(1, "cd")
	snapshot := staged.copy()
	_, err := io.ReadFull(&pieceReader{stage: &staged}, make([]byte, 2))
	if err != nil || staged.pieces.Len() != 1 || snapshot.pieces.Len() != 2 {
		t.Errorf("%d pieces are left, and %d in the snapshot, %v; want 1 and 2", staged.pieces.Len(), snapshot.pieces.Len(), err)
	}
}
