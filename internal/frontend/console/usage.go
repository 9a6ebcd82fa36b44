package console

import (
	"context"
	"fmt"
	"strings"

	units "github.com/dustin/go-humanize"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/display"
)

// A usagePage shows how much of the cluster's limits each client and prefix uses. It has no event stream, because each
// update would scan the node's entire state.
type usagePage struct {
	Warnings                  [][]textPart
	Cluster                   []share
	Clients, Prefixes         []usageRow
	MoreClients, MorePrefixes int64
	Path                      []link   // breadcrumbs from "All names" to the selected prefix
	PrefixProblem             *problem // why Prefixes could not be loaded
}

// A textPart is a piece of a warning: plain text, followed by an optional command to format as code.
type textPart struct{ Text, Command string }

// A usageRow shows the usage of one client or one prefix.
type usageRow struct {
	Name   link
	Shares []share
}

// A share is the usage of one resource.
type share struct {
	Resource, Amount, Percent string
	quota.Usage
}

func (c *Console) loadUsage(ctx context.Context, v *view) error {
	service := coordv1.NewUsageServiceClient(c.cfg.Conn)
	prefix, principal, host := strings.TrimSuffix(v.input.Get("prefix"), "*"), v.input.Get("principal"), v.input.Get("host")
	r, err := service.GetUsage(ctx, &coordv1.GetUsageRequest{Principal: principal, Host: host, Stale: true})
	if err != nil {
		return err
	}
	if client := principal + host; client != "" {
		v.Title = "Usage of " + shorten(client)
	}
	page := &usagePage{Cluster: newShares(r.GetCluster()), MoreClients: r.GetMoreClients()}
	page.Warnings = warningsOf(r)
	for _, u := range r.GetClients() {
		name := link{Text: display.Sanitize(u.GetName())}
		if u.GetPrincipal() != principal || u.GetHost() != host {
			name.URL = pageURL("usage", "principal", u.GetPrincipal(), "host", u.GetHost(), "prefix", prefix)
		}
		page.Clients = append(page.Clients, usageRow{name, newShares(u.GetResources())})
	}
	// Request the prefixes separately, so that the rest of the page is shown even if the state is too large to scan in
	// time.
	r, err = service.GetUsage(ctx, &coordv1.GetUsageRequest{Principal: principal, Host: host, Stale: true, ByPrefix: true, Prefix: prefix})
	page.PrefixProblem = problemOf(err)
	page.addPrefixes(r, prefix, func(to string) string {
		return pageURL("usage", "principal", principal, "host", host, "prefix", to) + "#prefixes"
	})
	v.Content = page
	return nil
}

func (p *usagePage) addPrefixes(r *coordv1.GetUsageResponse, chosen string, urlOf func(prefix string) string) {
	const maxPath = 16 // limits the breadcrumbs, because the prefix in the URL can be arbitrarily long
	p.MorePrefixes, p.Path = r.GetMorePrefixes(), []link{{"All names", urlOf("")}}
	for from := 0; from < len(chosen); {
		to := from + strings.IndexAny(chosen[from:], "/:") + 1
		if to == from || len(p.Path) == maxPath {
			to = len(chosen)
		}
		p.Path, from = append(p.Path, link{shorten(chosen[from:to]), urlOf(chosen[:to])}), to
	}
	p.Path[len(p.Path)-1].URL = ""
	for _, u := range r.GetPrefixes() {
		name := link{display.Sanitize(u.GetPrefix()), urlOf(u.GetPrefix())}
		if u.GetPrefix() == chosen {
			name = link{"(no further prefix)", pageURL("", "prefix", chosen)}
		}
		p.Prefixes = append(p.Prefixes, usageRow{name, newShares(u.GetResources())})
	}
}

func warningsOf(r *coordv1.GetUsageResponse) (warnings [][]textPart) {
	for _, w := range r.GetWarnings() {
		warnings = append(warnings, splitCommands(display.Sanitize(w)))
	}
	return warnings
}

// splitCommands splits a warning into plain text and commands. The server encloses commands in backquotes.
func splitCommands(text string) (parts []textPart) {
	for text != "" {
		var p textPart
		p.Text, text, _ = strings.Cut(text, "`")
		p.Command, text, _ = strings.Cut(text, "`")
		parts = append(parts, p)
	}
	return parts
}

// newShares formats the usage of each resource. It omits unused resources.
func newShares(resources []*coordv1.ResourceUsage) (shares []share) {
	for _, r := range resources {
		u := quota.Usage{Used: r.GetUsed(), Limit: r.GetLimit()}
		if u.Used == 0 {
			continue
		}
		amount, percent := display.Count, "<1%"
		if strings.HasSuffix(r.GetResource(), "_bytes") {
			amount = byteSize
		}
		if n := 100 * u.Used / u.Limit; n > 0 {
			percent = fmt.Sprint(n, "%")
		}
		shares = append(shares, share{r.GetResource(), amount(u.Used) + " of " + amount(u.Limit), percent, u})
	}
	return shares
}

func byteSize(n int64) string { return units.IBytes(uint64(n)) }
