package cleanup

import (
	"errors"
	"net/netip"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{usageCommand(a), purgeCommand(a)}
}

// defaultTimeout is the default --timeout for these commands. It is longer than usual, because a node may
// have to scan its whole state.
const defaultTimeout = 30 * time.Second

func openNodes(a *app.App) (*app.Nodes, error) {
	if !a.TimeoutSet {
		a.Timeout = app.Duration(defaultTimeout)
	}
	return a.OpenNodes()
}

// clientFlags holds the flags that select a client.
type clientFlags struct{ principal, host string }

// register adds the flags, whose help texts begin with purpose.
func (c *clientFlags) register(cmd *cobra.Command, purpose string) {
	cmd.Flags().StringVar(&c.principal, "principal", "", purpose+" the principal with this `NAME`")
	cmd.Flags().StringVar(&c.host, "host", "", purpose+" the host with this `IP` address, in a cluster without a credentials file")
}

func (c *clientFlags) check(cmd *cobra.Command) error {
	_, err := netip.ParseAddr(c.host)
	switch principal, host := cmd.Flags().Changed("principal"), cmd.Flags().Changed("host"); {
	case principal && host:
		return errors.New("pass --principal or --host, not both")
	case principal && c.principal == "":
		return errors.New("--principal is empty")
	case host && err != nil:
		return errors.New("--host " + display.Quote(c.host) + " is not an IP address")
	}
	return nil
}

// name describes the client for use in a message. See [clientFlags.flag] for the command-line form.
func (c *clientFlags) name() string {
	if c.host != "" {
		return "host " + display.Quote(c.host)
	}
	return "principal " + display.Quote(c.principal)
}

func (c *clientFlags) flag() string {
	if c.host != "" {
		return "--host " + shell.Quote(c.host)
	}
	return "--principal " + shell.Quote(c.principal)
}
