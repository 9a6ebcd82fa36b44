package run

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
)

// Commands returns the commands of this package. reaper starts the programs that they run.
func Commands(a *app.App, reaper *process.Reaper) []*cobra.Command {
	return []*cobra.Command{
		lockCommand(a, reaper), semCommand(a, reaper), limitCommand(a, reaper), electCommand(a, reaper), onceCommand(a, reaper), cronCommand(a, reaper),
	}
}
