package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"coordd.dev/internal/platform/buildinfo"
)

// version is the version that this program reports to users, other nodes and telemetry. Build scripts may set it with
// -ldflags "-X main.version=VERSION"; otherwise setVersion sets it.
var version = buildinfo.Unknown

// setVersion sets version from package buildinfo, unless the linker has already set the variable.
func setVersion() {
	if version == buildinfo.Unknown {
		version = buildinfo.Version()
	}
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  coordd version",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), versionLine())
			return err
		},
	}
}

func versionLine() string {
	return fmt.Sprintf("coordd %s %s %s/%s\n", version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
