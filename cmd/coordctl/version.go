package main

import (
	"runtime"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/platform/buildinfo"
)

// version is the version that this program reports. Build scripts may set it with -ldflags "-X
// main.version=VERSION"; otherwise setVersion sets it.
var version = buildinfo.Unknown

// setVersion gets the version from package buildinfo, unless the linker has already set it.
func setVersion() {
	if version == buildinfo.Unknown {
		version = buildinfo.Version()
	}
}

func versionCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: `  coordctl version`,
		Args:    app.ArgRange(0, 0),

		Annotations: map[string]string{app.NeedsNoCluster: ""},
		RunE: func(*cobra.Command, []string) error {
			v := versionJSON{Version: version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
			return a.PrintResult(v, func(t *app.Table) {
				t.Row("coordctl "+v.Version, v.Go, v.Platform)
			})
		},
	}
}

type versionJSON struct {
	Version  string `json:"version"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}
