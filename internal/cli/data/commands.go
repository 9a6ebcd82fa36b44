package data

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{
		sendCommand(a), recvCommand(a), closeCommand(a), retryPolicyCommand(a), redriveCommand(a), waitGroupCommand(a), mapCommand(a), deleteCommand(a),
	}
}
