package cleanup

import (
	"context"
	"fmt"
	"strings"

	units "github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

func usageCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "usage [PREFIX] [--principal NAME | --host IP]",
		Short: "Show resource usage against cluster limits and quotas",
		Long: `Show the cluster's resource usage in total, by client and by name prefix, highest first.
Clients are identified by principal, or by host if the cluster has no credentials file.
When usage reaches 80% of a limit, a warning suggests a command to run.

A name's prefix ends at its first slash or colon. Pass PREFIX to drill down one level.
The 20 largest objects that have no further prefix are listed by name.

Viewing other clients requires read permission on the cluster. Because the leader scans
its entire state for this command, --timeout defaults to 30s.`,
		Example: `  coordctl usage
  coordctl usage team-a/
  coordctl usage --principal team-a -o json`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(0, 1),
	}
	var client clientFlags
	client.register(cmd, "show usage only for")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := client.check(cmd); err != nil {
			return app.ArgError(cmd, err)
		}
		return showUsage(cmd.Context(), a, &coordv1.GetUsageRequest{
			Principal: client.principal, Host: client.host, ByPrefix: true, Prefix: app.ParsePattern(args).Text,
		})
	}
	return cmd
}

func showUsage(ctx context.Context, a *app.App, req *coordv1.GetUsageRequest) error {
	const action = "get usage"
	nodes, err := openNodes(a)
	if err != nil {
		return err
	}
	defer nodes.Close()
	var out *coordv1.GetUsageResponse
	err = nodes.Call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		out, err = coordv1.NewUsageServiceClient(conn).GetUsage(ctx, req)
		return err
	})
	if err != nil {
		return err
	}
	u := newUsageJSON(out)
	return a.PrintResult(u, func(t *app.Table) { u.write(t, req.GetPrefix()) })
}

// usageJSON is the result of usage.
type usageJSON struct {
	Cluster      []resourceJSON `json:"cluster"`
	Clients      []clientJSON   `json:"clients"`
	MoreClients  int64          `json:"more_clients"`
	Prefixes     []prefixJSON   `json:"prefixes"`
	MorePrefixes int64          `json:"more_prefixes"`
	Objects      []objectJSON   `json:"objects"`
	Warnings     []string       `json:"warnings"`
	QuotasApply  bool           `json:"quotas_apply"`
}

type clientJSON struct {
	Name      string         `json:"name"`
	Principal string         `json:"principal,omitempty"`
	Host      string         `json:"host,omitempty"`
	Resources []resourceJSON `json:"resources"`
}

type prefixJSON struct {
	Prefix    string         `json:"prefix"`
	Resources []resourceJSON `json:"resources"`
}

type objectJSON struct {
	Kind      string         `json:"kind"`
	Name      string         `json:"name"`
	Resources []resourceJSON `json:"resources"`
}

type resourceJSON struct {
	Resource string `json:"resource"`
	Used     int64  `json:"used"`
	Limit    int64  `json:"limit"`
	Percent  int64  `json:"percent"` // rounded down
}

func newUsageJSON(r *coordv1.GetUsageResponse) *usageJSON {
	u := &usageJSON{
		Cluster: newResourcesJSON(r.GetCluster()), Clients: []clientJSON{}, MoreClients: r.GetMoreClients(),
		Prefixes: []prefixJSON{}, MorePrefixes: r.GetMorePrefixes(), Objects: []objectJSON{},
		Warnings: append([]string{}, r.GetWarnings()...), QuotasApply: r.GetQuotasApply(),
	}
	for _, c := range r.GetClients() {
		u.Clients = append(u.Clients, clientJSON{c.GetName(), c.GetPrincipal(), c.GetHost(), newResourcesJSON(c.GetResources())})
	}
	for _, p := range r.GetPrefixes() {
		u.Prefixes = append(u.Prefixes, prefixJSON{p.GetPrefix(), newResourcesJSON(p.GetResources())})
	}
	for _, o := range r.GetObjects() {
		u.Objects = append(u.Objects, objectJSON{display.Kind(o.GetKind()), o.GetName(), newResourcesJSON(o.GetResources())})
	}
	return u
}

func newResourcesJSON(resources []*coordv1.ResourceUsage) (out []resourceJSON) {
	for _, r := range resources {
		out = append(out, resourceJSON{r.GetResource(), r.GetUsed(), r.GetLimit(), 100 * r.GetUsed() / max(r.GetLimit(), 1)})
	}
	return out
}

// write writes the tables and then the warnings. The warnings come last so that they stay on the screen. The prefix
// argument is the name prefix that the user asked for.
func (u *usageJSON) write(t *app.Table, prefix string) {
	t.Row("RESOURCE", "USED", "CLUSTER LIMIT", "USE%")
	writeResources(t, u.Cluster)
	if len(u.Clients) > 0 {
		t.Row("\nCLIENT", "RESOURCE", "USED", "QUOTA", "USE%")
	}
	for _, c := range u.Clients {
		writeResources(t, c.Resources, display.Sanitize(c.Name))
	}
	if u.MoreClients > 0 {
		t.Row("and " + display.Counted(u.MoreClients, "smaller client") + "; select one with --principal or --host")
	}
	if len(u.Prefixes) > 0 {
		t.Row("\nPREFIX", "RESOURCE", "USED", "CLUSTER LIMIT", "USE%")
	} else if prefix != "" {
		t.Row("\nfound nothing with the prefix " + display.QuoteFull(prefix))
	}
	for _, p := range u.Prefixes {
		label := display.QuoteFull(p.Prefix)
		if p.Prefix == "" || p.Prefix == prefix && len(u.Prefixes) > 1 {
			label = "(other names)"
		}
		writeResources(t, p.Resources, label)
	}
	if u.MorePrefixes > 0 {
		t.Row("and " + display.Count(u.MorePrefixes) + " more; use a longer PREFIX")
	}
	if len(u.Objects) > 0 {
		t.Row("\nOBJECT", "RESOURCE", "USED", "CLUSTER LIMIT", "USE%")
		for _, o := range u.Objects {
			writeResources(t, o.Resources, o.Kind+" "+display.QuoteFull(o.Name))
		}
		t.Row("to clean up one object, run `coordctl delete KIND NAME`, or `coordctl purge NAME` for a channel in use")
	}
	if len(u.Warnings) > 0 {
		t.Row()
	}
	for _, w := range u.Warnings {
		t.Row("WARNING: " + display.Sanitize(w))
	}
}

// writeResources writes one row per resource. Each row starts with the given labels.
func writeResources(t *app.Table, resources []resourceJSON, labels ...string) {
	for _, r := range resources {
		amount, percent := display.Count, fmt.Sprintf("%d%%", r.Percent)
		if strings.HasSuffix(r.Resource, "_bytes") {
			amount = func(n int64) string { return units.IBytes(uint64(n)) }
		}
		if r.Percent == 0 && r.Used > 0 {
			percent = "<1%"
		}
		t.Row(append(labels, display.Quote(r.Resource), amount(r.Used), amount(r.Limit), percent)...)
	}
}
