package machine

import (
	"io"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// A cluster can store more than MaxSnapshotBytes, so only the versions that have always had this limit keep it.
func TestRestoreOfAnySize(t *testing.T) {
	testenv.System(t) // it hashes two gigabytes
	data := strings.Repeat("x", MaxPieceBytes)
	for version, want := range map[uint64]RestoreCode{8: RestoreTooLarge, Version: RestoreDone} {
		m := New()
		m.Apply(1, 0, []Command{&Bootstrap{Cluster: "c"}, &Upgrade{Version: version}, &RestoreBegin{ID: "r"}})
		var last RestoreResult
		for n := range uint64(MaxSnapshotBytes/MaxPieceBytes + 1) {
			last = m.stagePiece(&RestorePiece{ID: "r", N: n, Data: data})
		}
		if err := m.checkStaged(); last.Code != want || err != nil {
			t.Errorf("version %d: the piece above the limit got %v, %v, want %v", version, last.Code, err, want)
		}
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
