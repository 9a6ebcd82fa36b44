package inspect

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{
		getCommand(a), describeCommand(a), explainCommand(a), topCommand(a), sessionCommand(a), unlockCommand(a), canICommand(a), jobCommand(a),
	}
}
