package admin

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/cli/app"
)

// The file has the token, and the output only its SHA-256. COORD_TOKEN_FILE may name the file already.
func TestTokenNew(t *testing.T) {
	path := filepath.Join(t.TempDir(), "p.token")
	var out, errs bytes.Buffer
	if code := execute(t.Context(), []string{"token", "new", path}, nil, &out, &errs, []string{"COORD_TOKEN_FILE=" + path}); code != 0 {
		t.Fatalf("exit %d: %s", code, &errs)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	token := strings.TrimSpace(string(data))
	sum := sha256.Sum256([]byte(token))
	if want := `{"sha256": "` + hex.EncodeToString(sum[:]) + `"}`; strings.TrimSpace(out.String()) != want {
		t.Errorf("printed %q, not %q", out.String(), want)
	}
	if strings.Contains(out.String(), token) {
		t.Error("the token is printed")
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || len(token) != 43 {
		t.Errorf("%v, %v, %d characters", info.Mode(), err, len(token))
	}
	if code := execute(t.Context(), []string{"token", "new", path}, nil, &out, &errs, nil); code != app.ExitFailed || !strings.Contains(errs.String(), "choose another name") {
		t.Errorf("with a file that exists: exit code %d: %s", code, &errs)
	}
	if again, _ := os.ReadFile(path); !bytes.Equal(again, data) {
		t.Error("the file was overwritten")
	}
}
