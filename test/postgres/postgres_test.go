package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/internal/testenv"
)

func TestFindNewest(t *testing.T) {
	dir := t.TempDir()
	for _, version := range []string{"9.6", "13", "8.4", "strange"} {
		programs := filepath.Join(dir, version, "bin")
		if err := errors.Join(os.MkdirAll(programs, 0o700), os.WriteFile(filepath.Join(programs, "initdb"), nil, 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := find(filepath.Join(dir, "*", "bin", "initdb"))
	if want := filepath.Join(dir, "13", "bin"); err != nil || got != want {
		t.Errorf("find returns %s, %v, want %s", got, err, want)
	}
}

func TestMissing(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := find(filepath.Join(t.TempDir(), "*", "bin", "initdb")); !errors.Is(err, ErrNotInstalled) {
		t.Errorf("find returns %v", err)
	}
}

func TestStopLeavesNothing(t *testing.T) {
	testenv.System(t)
	s, err := Start(t.Context(), "max_connections=7")
	if errors.Is(err, ErrNotInstalled) {
		testenv.Missing(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	sockets, err := filepath.Glob(filepath.Join(s.dir, ".s.PGSQL.*"))
	if err != nil || len(sockets) == 0 {
		t.Errorf("there is no socket in %s: %v", s.dir, err)
	}
	if err := s.Stop(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(s.dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory still exists: %v", err)
	}
	if s.cmd.ProcessState == nil {
		t.Error("the server still runs")
	}
}

func TestInvalidSetting(t *testing.T) {
	testenv.System(t)
	s, err := Start(t.Context(), "no_such_setting=1")
	if errors.Is(err, ErrNotInstalled) {
		testenv.Missing(t, "%v", err)
	}
	if err == nil {
		t.Error("Start accepts an unknown setting", s.Stop())
	}
}
