package admin

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(a), debugCommand(a), memberCommand(a), snapshotCommand(a), upgradeCommand(a), certCommand(a), tokenCommand(a),
	}
}
