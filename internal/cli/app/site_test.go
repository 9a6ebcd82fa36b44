package app

import (
	"path"
	"runtime"
	"testing"
)

func TestIsOwnSite(t *testing.T) {
	_, file, _, _ := runtime.Caller(0)
	for at, want := range map[string]bool{
		"coordd.dev/internal/cli/run/lock.go:60":                    true,
		"/go/pkg/mod/coordd.dev@v1.0.0/internal/cli/run/lock.go:60": true,
		"/src/coordd/internal/cli/run/lock.go:60":                   true,
		path.Join(path.Dir(file), "../run/lock.go:60"):              true,
		"example.com/billing/internal/cli/run/lock.go:60":           false,
		"coordd.dev/examples/cache/main.go:12":                      false,
	} {
		if got := IsOwnSite(at); got != want {
			t.Errorf("isOwnSite(%q) = %v, want %v", at, got, want)
		}
	}
}
