package run

import (
	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{
		lockCommand(a), semCommand(a), limitCommand(a), electCommand(a), shardsCommand(a), onceCommand(a), cronCommand(a),
	}
}
