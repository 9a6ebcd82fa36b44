package inspect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/admin"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// pageSize is the number of objects to fetch per call. coordctl keeps only two pages in memory, however
// long the list is.
const pageSize = 1_000

func getCommand(a *app.App) *cobra.Command {
	var watch, graph bool
	cmd := &cobra.Command{
		Use:   "get KINDS [NAME|PREFIX*] [-w] [-o table|wide|json]\n  coordctl get --graph [KIND NAME] [-o table|dot|json]",
		Short: "List objects, sessions or members, or show the wait graph",
		Long: `List objects that have holders, waiters or stored state. KINDS is "all" or a
comma-separated list of object kinds: locks, semaphores, elections, channels, waitgroups,
onces, conds, maps and limiters. Abbreviations such as sem, chan and wg are accepted. To
list sessions or cluster members instead, use "sessions" or "members".

Objects are sorted by kind and name. Long lists are fetched in pages, so they are not a
consistent snapshot. Long names are truncated unless you pass -o wide or -o json.

With -w, list the current objects and then print changes until interrupted. A change is
reported when a hold begins or ends, or when a limit or value changes. Changes to waiters,
limiter tokens and channel contents are not reported. If changes are missed, for example
during an outage, coordctl warns on standard error and lists the objects again. With
-o json, each line is a JSON object, and lines that list current objects have the type
"present".

With --graph, show which clients are waiting for each other, including clients that hold
one lock while waiting for another. Use -o dot for Graphviz output.

Exit codes: 0 success (even if the list is empty), 3 NAME not found.`,
		Example: `  coordctl get locks
  coordctl get locks 'orders/*' -o wide
  coordctl get sem,elections -o json
  coordctl get all -w
  coordctl get sessions
  coordctl get --graph lock deploy
  coordctl get --graph -o dot > waits.dot`,
		Annotations:           map[string]string{app.SupportsWide: "", app.SupportsDot: ""},
		DisableFlagsInUseLine: true,
		Args: func(cmd *cobra.Command, args []string) error {
			if graph {
				return app.ArgRange(0, 2)(cmd, args)
			}
			return app.ArgRange(1, 2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case graph:
				return graphCommand(a, cmd, args, watch)
			case a.Output == app.FormatDot:
				return app.UsageError(cmd, "-o dot requires --graph")
			}
			resources, err := app.ParseResources(args[0])
			if err != nil {
				return app.ArgError(cmd, err)
			}
			if len(args) == 2 && args[1] == "" {
				return app.UsageError(cmd, "NAME is empty")
			}
			g := &getter{App: a, resources: resources, names: app.ParsePattern(args[1:]), action: strings.Join(append([]string{"get", args[0]}, display.QuoteAll(args[1:])...), " ")}
			if watch && !resources[0].IsObject() {
				return app.UsageError(cmd, "-w is not supported for "+resources[0].Plural)
			}
			return g.run(cmd.Context(), watch)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "after listing the objects, watch for changes")
	cmd.Flags().BoolVar(&graph, "graph", false, "show which clients are waiting for each other")
	return cmd
}

// A getter implements the get command, except for --graph.
type getter struct {
	*app.App
	resources []app.Resource
	names     app.NamePattern
	action    string
	nodes     *app.Nodes
}

func (g *getter) run(ctx context.Context, watch bool) (err error) {
	switch {
	case g.resources[0].Plural == "sessions":
		return listSessions(ctx, g.App, g.action, "", g.names)
	case g.resources[0].Plural == "members":
		return admin.ListMembers(ctx, g.App, g.action, g.names)
	}
	if g.nodes, err = g.App.OpenNodes(); err != nil {
		return err
	}
	defer g.nodes.Close()
	if watch {
		return g.Interruptible(ctx, g.watch)
	}
	if g.Output == app.FormatJSON {
		return g.printJSON(ctx)
	}
	t := newObjectTable(g.App, g.resources)
	t.addHeader()
	n := 0
	if err := g.eachPage(ctx, func(page []*coordv1.ObjectSummary, _ uint64) error {
		n += len(page)
		return t.addPage(page)
	}); err != nil {
		return err
	}
	if n == 0 && !g.names.Prefix {
		return notFoundFailure(ctx, g.nodes, g.action, g.names.Text, g.resources)
	}
	return t.flush()
}

// printJSON writes one JSON document, page by page. If a page fails, the document is left incomplete, and
// the exit code reports the failure.
func (g *getter) printJSON(ctx context.Context) error {
	n, index := 0, uint64(0)
	err := g.eachPage(ctx, func(page []*coordv1.ObjectSummary, at uint64) error {
		index = at
		var b bytes.Buffer
		for _, o := range page {
			b.WriteString([]string{"{\n  \"objects\": [\n    ", ",\n    "}[min(n, 1)])
			n++
			data, err := json.MarshalIndent(newObjectJSON(o), "    ", "  ")
			if err != nil {
				return app.WriteError(err)
			}
			b.Write(data)
		}
		return g.PrintText(b.String())
	})
	switch {
	case err != nil:
		return err
	case n == 0 && !g.names.Prefix:
		return notFoundFailure(ctx, g.nodes, g.action, g.names.Text, g.resources)
	case n == 0:
		return g.PrintText("{\n  \"objects\": [],\n  \"index\": \"" + strconv.FormatUint(index, 10) + "\"\n}\n")
	}
	return g.PrintText("\n  ],\n  \"index\": \"" + strconv.FormatUint(index, 10) + "\"\n}\n")
}

// eachPage calls the callback for every page of the list, one kind at a time. It fetches the next page meanwhile.
func (g *getter) eachPage(ctx context.Context, each func(page []*coordv1.ObjectSummary, index uint64) error) error {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the heap is tiny, so the default would collect after every page
	var printing sync.WaitGroup
	var printErr error
	for _, t := range g.resources {
		req := &coordv1.ListObjectsRequest{Kind: t.Kind, Prefix: g.names.Text, PageSize: pageSize}
		if !g.names.Prefix {
			req.PageSize = 1 // an exact match sorts before all other names with this prefix
		}
		for {
			page, err := g.nodes.ListObjects(ctx, g.action, req)
			if printing.Wait(); printErr != nil {
				return printErr
			}
			if maySkip(t, g.resources, err) {
				break
			}
			if err != nil {
				return err
			}
			objects := page.GetObjects()
			if !g.names.Prefix && len(objects) > 0 && objects[0].GetName() != g.names.Text {
				objects = nil
			}
			printing.Go(func() { printErr = each(objects, page.GetIndex()) })
			if req.PageToken = page.GetNextPageToken(); req.PageToken == "" || !g.names.Prefix {
				break
			}
		}
	}
	printing.Wait()
	return printErr
}

// notFoundFailure returns the failure to report when no object has the given name. It suggests similar
// names, if there are any.
func notFoundFailure(ctx context.Context, n *app.Nodes, action, name string, resources []app.Resource) *app.Failure {
	f := &app.Failure{Action: action, Reason: "nobody holds it or is waiting for it", Hint: "see coordctl get " + resources[0].Plural, Code: app.ExitNotFound}
	if len(resources) == 1 && !grantedInTurn(resources[0].Kind) {
		f.Reason = "there is no such " + resources[0].Name
	}
	if len(resources) > 1 {
		f.Hint = "see coordctl get all"
	}
	var names []string
	for _, t := range resources {
		page, err := n.ListObjects(ctx, action, &coordv1.ListObjectsRequest{Kind: t.Kind, Prefix: searchPrefix(name), PageSize: maxNamesCompared})
		if err != nil {
			break // suggestions are best effort
		}
		for _, o := range page.GetObjects() {
			names = append(names, o.GetName())
		}
	}
	if similar := app.Nearest(name, names); len(similar) > 0 {
		f.Hint = "did you mean " + strings.Join(display.QuoteAll(similar), " or ") + "?"
	}
	return f
}

// maxNamesCompared is the maximum number of names per kind that notFoundFailure considers for suggestions.
const maxNamesCompared = 1_000

// isNotFound reports whether err means that an object does not exist.
func isNotFound(err error) bool {
	f, ok := errors.AsType[*app.Failure](err)
	return ok && f.Code == app.ExitNotFound
}

// maySkip reports whether a search across all kinds can ignore an error from listing resource t. The error
// can be ignored only if the cluster rejected a request to list limiters. This keeps "coordctl get all"
// working with credentials files that have rules for all other kinds.
func maySkip(t app.Resource, searched []app.Resource, err error) bool {
	return isRefused(err) && t.Kind == coordv1.Kind_KIND_LIMITER && len(searched) == len(app.ObjectResources())
}

// searchPrefix returns the first few characters of name, which notFoundFailure assumes are spelled correctly.
func searchPrefix(name string) string {
	runes := []rune(name)
	return string(runes[:min((len(runes)+1)/2, 3)])
}

type objectJSON struct {
	Kind    string     `json:"kind"`
	Name    string     `json:"name"`
	Holder  *partyJSON `json:"holder,omitempty"` // one of the holders
	Holders int64      `json:"holders"`          // 100 means 100 or more
	Waiting int64      `json:"waiting"`
	Limit   int64      `json:"limit,omitempty"`
	Held    int64      `json:"held,omitempty"`
	State   string     `json:"state,omitempty"`

	Bucket   *bucketJSON `json:"bucket,omitempty"`
	Delayed  int64       `json:"delayed,omitempty"`
	SetAside int64       `json:"set_aside,omitempty"`
}

func newObjectJSON(o *coordv1.ObjectSummary) *objectJSON {
	return &objectJSON{
		Kind: display.Kind(o.GetKind()), Name: o.GetName(), Holder: newPartyJSON(o.GetHolder()),
		Holders: o.GetHolders(), Waiting: o.GetWaiting(), Limit: o.GetLimit(), Held: o.GetHeld(),
		State: stateName(o.GetState()), Bucket: newBucketJSON(o.GetBucket(), o.GetTokens()),
		Delayed: o.GetDelayed(), SetAside: o.GetSetAside(),
	}
}

// An objectTable lists objects. It has only the columns that its kinds need.
type objectTable struct {
	*pagedTable
	app          *app.App
	showKinds    bool // the table lists several kinds
	showPermits  bool // the table may list semaphores
	showContents bool // the table may list objects with content, such as channels
}

func newObjectTable(a *app.App, resources []app.Resource) *objectTable {
	t := &objectTable{app: a, pagedTable: newPagedTable(a.Stdout), showKinds: len(resources) > 1}
	for _, o := range resources {
		t.showPermits = t.showPermits || o.Kind == coordv1.Kind_KIND_SEMAPHORE
		t.showContents = t.showContents || !grantedInTurn(o.Kind)
	}
	return t
}

// addPage adds one row per object, and flushes the table once it holds a full page.
func (t *objectTable) addPage(objects []*coordv1.ObjectSummary) error {
	for _, o := range objects {
		t.addObject(o)
	}
	if t.buffered() < pageSize {
		return nil
	}
	return t.flush()
}

func (t *objectTable) addHeader() {
	t.addCells("KIND", "NAME", "HOLDER", "HELD", "WAITING", "PERMITS", "CONTENT", []string{"SESSION", "TOKEN", "TTL", "RENEWED", "VALUE", "NOTE"})
}

// addCells adds a row, keeping only the columns that this table shows. The wide argument holds the extra cells for
// "-o wide".
func (t *objectTable) addCells(kind, name, holder, held, waiting, permits, content string, wide []string) {
	cells := make([]string, 0, 7)
	if t.showKinds {
		cells = append(cells, kind)
	}
	cells = append(cells, name, holder, held, waiting)
	if t.showPermits {
		cells = append(cells, permits)
	}
	if t.showContents {
		cells = append(cells, content)
	}
	if t.app.Output == app.FormatWide {
		cells = append(cells, wide...)
	}
	t.row(cells...)
}

func (t *objectTable) addObject(o *coordv1.ObjectSummary) {
	holder, held, permits := "-", "-", "-"
	if o.GetKind() == coordv1.Kind_KIND_SEMAPHORE && o.GetLimit() > 0 {
		permits = strconv.FormatInt(o.GetHeld(), 10) + "/" + strconv.FormatInt(o.GetLimit(), 10)
	}
	wide := []string{"-", "-", "-", "-", "-", "-"}
	if h := o.GetHolder(); h != nil {
		holder, held = holderText(t.app, h, o.GetHolders()), display.Duration(h.GetFor().AsDuration())
		switch {
		case h.GetDelayed() != nil:
			held += ", free in " + display.Duration(h.GetDelayed().AsDuration())
		case h.GetPolling():
			held += ", reserved"
		case !display.HasLease(h):
			held += ", no TTL"
		case h.GetRedis():
			held += ", expires in " + display.Duration(display.LeaseLeft(h))
		}
		wide = []string{
			display.SessionID(h.GetSessionId()), cmp.Or(formatNonZero(h.GetToken()), "-"), leaseCell(h, h.GetTtl().AsDuration()),
			renewedCell(h), t.app.ShortenText(h.GetValue()), t.app.ShortenText(h.GetNote()),
		}
	}
	t.addCells(display.Kind(o.GetKind()), t.app.ShortenName(o.GetName()), holder, held, strconv.FormatInt(o.GetWaiting(), 10), permits, display.Contents(o), wide)
}

// holderText describes h, which is one of an object's n holders.
func holderText(a *app.App, h *coordv1.Party, n int64) string {
	s := partyCell(a, h)
	if h.GetDelayed() != nil {
		s += ", gone"
	}
	switch {
	case n >= display.MaxHolders:
		s += ", " + strconv.Itoa(display.MaxHolders-1) + " or more others"
	case n > 1:
		s += " and " + strconv.FormatInt(n-1, 10) + " more"
	}
	return s
}
