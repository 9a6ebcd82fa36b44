package data

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
)

// Commands returns the commands of this package. reaper starts the programs that they run.
func Commands(a *app.App, reaper *process.Reaper) []*cobra.Command {
	return []*cobra.Command{
		sendCommand(a), recvCommand(a, reaper), closeCommand(a), retryPolicyCommand(a), redriveCommand(a), waitGroupCommand(a, reaper), mapCommand(a), deleteCommand(a),
	}
}
