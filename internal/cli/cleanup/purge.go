package cleanup

import (
	"context"

	"github.com/spf13/cobra"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

func purgeCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge [--delayed] [--dry-run] [--yes] CHANNEL | --prefix PREFIX",
		Short: "Delete a channel's elements, even while it is in use",
		Long: `Delete the elements currently in CHANNEL, or in every channel matching --prefix. Senders
and receivers are not interrupted. Elements that are being processed are kept, as is the
retry policy. To delete dead letters, purge the dead-letter channel.

` + Help + `

Purging a single CHANNEL does not require --yes, even without a terminal.`,
		Example: `  coordctl purge mail
  coordctl purge --delayed mail      # only elements that are not due yet
  coordctl purge --prefix team-a/ --dry-run
  coordctl purge --prefix team-a/ --yes`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(0, 1),
	}
	prefix := cmd.Flags().String("prefix", "", "purge all channels whose names begin with `PREFIX`")
	delayed := cmd.Flags().Bool("delayed", false, "delete only delayed elements that are not due yet")
	d := newDriver(a, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t := task{
			action: "purge", verb: "delete", past: "deleted", noun: "element",
			whyLeft: "held by receivers; purge again if any are requeued",
		}
		if *delayed {
			t.whyLeft = "already due; omit --delayed to delete every element not held by a receiver"
		}
		switch byPrefix := cmd.Flags().Changed("prefix"); {
		case byPrefix == (len(args) == 1):
			return app.UsageError(cmd, "specify either a CHANNEL or --prefix")
		case byPrefix && *prefix == "":
			return app.UsageError(cmd, emptyPrefix)
		case byPrefix:
			t.find = func(ctx context.Context, n *app.Nodes) ([]*part, error) {
				return channelParts(ctx, n, *prefix, *delayed)
			}
		case args[0] == "":
			return app.UsageError(cmd, "CHANNEL is empty")
		default:
			t.action, t.unattended, t.parts = "purge "+display.Quote(args[0]), true, []*part{channelPart(args[0], *delayed)}
		}
		return d.run(cmd.Context(), t)
	}
	return cmd
}

// channelParts returns a part for each nonempty channel whose name begins with prefix.
func channelParts(ctx context.Context, n *app.Nodes, prefix string, delayed bool) (parts []*part, err error) {
	for req := (&coordv1.ListObjectsRequest{Kind: coordv1.Kind_KIND_CHAN, Prefix: prefix, PageSize: 1_000}); ; {
		page, err := n.ListObjects(ctx, "purge", req)
		if err != nil {
			return nil, err
		}
		for _, o := range page.GetObjects() {
			if o.GetHeld() > 0 {
				parts = append(parts, channelPart(o.GetName(), delayed))
			}
		}
		if req.PageToken = page.GetNextPageToken(); req.GetPageToken() == "" {
			return parts, nil
		}
	}
}

func channelPart(name string, delayed bool) *part {
	return &part{
		noun: "element", scope: "of channel " + display.QuoteFull(name),
		call: func(ctx context.Context, c coordv1.UsageServiceClient, token string) (answer, error) {
			return c.PurgeChannel(ctx, &coordv1.PurgeChannelRequest{Name: name, OnlyDelayed: delayed, PageToken: token})
		},
	}
}
