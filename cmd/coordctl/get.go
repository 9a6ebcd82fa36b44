package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// pageSize is how many objects one call lists. coordctl keeps no more than one page, however long the
// list is.
const pageSize = 500

func (a *app) getCommand() *cobra.Command {
	var watch, graph bool
	cmd := &cobra.Command{
		Use:   "get KINDS [NAME|PREFIX*] [-w] [-o table|wide|json]\n  coordctl get --graph [KIND NAME] [-o table|dot|json]",
		Short: "List objects, sessions or members, or show who waits for whom",
		Long: `List locks, semaphores, elections, channels, waitgroups, onces, conds, maps and limiters
that are held, waited for or stored; or sessions; or members. KINDS is one of these words,
several kinds of objects with commas between them, or all for all objects. Short forms
such as sem, chan and wg work too.

The list is sorted by kind and name. A long list is printed page by page, and the pages
show different moments. Tables cut long names; -o wide and -o json do not.

With -w, print the present objects and then each change, until you interrupt it. A
change is a grant, the end of a hold, or another limit or value; clients that begin or
stop to wait, tokens that are taken, and elements that are sent or received, are not
reported. If changes were missed, for example during an outage, standard error says so,
and the present objects are printed again. With -o json each line is an object; those of
present objects have the type "present".

With --graph, show who waits for whom. A client that holds one lock while it waits for
another keeps the first until it gets the second, and the graph shows that too. -o dot
is for Graphviz.

Exit codes: 0 ok, also if the list is empty; 3 there is no object with that NAME.`,
		Example: `  coordctl get locks
  coordctl get locks 'orders/*' -o wide
  coordctl get sem,elections -o json
  coordctl get all -w
  coordctl get sessions
  coordctl get --graph lock deploy
  coordctl get --graph -o dot > waits.dot`,
		Annotations:           map[string]string{supportsWide: "", supportsDot: ""},
		DisableFlagsInUseLine: true,
		Args: func(cmd *cobra.Command, args []string) error {
			if graph {
				return argRange(0, 2)(cmd, args)
			}
			return argRange(1, 2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case graph:
				return a.graphCommand(cmd, args, watch)
			case a.output == formatDot:
				return usageError(cmd, "-o dot needs --graph")
			}
			resources, err := parseResources(args[0])
			if err != nil {
				return usageError(cmd, err.Error())
			}
			if len(args) == 2 && args[1] == "" {
				return usageError(cmd, "NAME is empty")
			}
			g := &getter{app: a, resources: resources, names: parsePattern(args[1:]), action: strings.Join(append([]string{"get", args[0]}, humanize.QuoteAll(args[1:])...), " ")}
			if watch && !resources[0].isObject() {
				return usageError(cmd, "-w works for objects, not for "+resources[0].plural)
			}
			return g.run(cmd.Context(), watch)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "go on, and print each change")
	cmd.Flags().BoolVar(&graph, "graph", false, "show who waits for whom")
	return cmd
}

// A getter carries out get, except for --graph.
type getter struct {
	*app
	resources []resource
	names     namePattern
	action    string
	nodes     *nodes
}

func (g *getter) run(ctx context.Context, watch bool) (err error) {
	switch {
	case g.resources[0].plural == "sessions":
		return g.listSessions(ctx, g.action, g.names)
	case g.resources[0].plural == "members":
		return g.listMembers(ctx, g.action, g.names)
	}
	if g.nodes, err = g.app.openNodes(); err != nil {
		return err
	}
	defer g.nodes.close()
	if watch {
		return g.interruptible(ctx, g.watch)
	}
	if g.output == formatJSON {
		return g.printJSON(ctx)
	}
	t := g.objectTable(g.resources)
	t.addHeader()
	n := 0
	if err := g.eachPage(ctx, func(page []*coordv1.ObjectSummary, _ uint64) error {
		n += len(page)
		return t.addPage(page)
	}); err != nil {
		return err
	}
	if n == 0 && !g.names.prefix {
		return g.nodes.notFoundFailure(ctx, g.action, g.names.text, g.resources)
	}
	return t.flush()
}

// printJSON writes one JSON document page by page. If a page fails, the document ends in the middle,
// and the exit code says so.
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
				return writeError(err)
			}
			b.Write(data)
		}
		return g.printText(b.String())
	})
	switch {
	case err != nil:
		return err
	case n == 0 && !g.names.prefix:
		return g.nodes.notFoundFailure(ctx, g.action, g.names.text, g.resources)
	case n == 0:
		return g.printText("{\n  \"objects\": [],\n  \"index\": \"" + strconv.FormatUint(index, 10) + "\"\n}\n")
	}
	return g.printText("\n  ],\n  \"index\": \"" + strconv.FormatUint(index, 10) + "\"\n}\n")
}

// eachPage calls each for every page of the list, one kind after the other.
func (g *getter) eachPage(ctx context.Context, each func(page []*coordv1.ObjectSummary, index uint64) error) error {
	for _, t := range g.resources {
		req := &coordv1.ListObjectsRequest{Kind: t.kind, Prefix: g.names.text, PageSize: pageSize}
		if !g.names.prefix {
			req.PageSize = 1 // the name itself sorts first among all names that begin with it
		}
		for {
			page, err := g.nodes.listObjects(ctx, g.action, req)
			if maySkip(t, g.resources, err) {
				break
			}
			if err != nil {
				return err
			}
			objects := page.GetObjects()
			if !g.names.prefix && len(objects) > 0 && objects[0].GetName() != g.names.text {
				objects = nil
			}
			if err := each(objects, page.GetIndex()); err != nil {
				return err
			}
			if req.PageToken = page.GetNextPageToken(); req.PageToken == "" || !g.names.prefix {
				break
			}
		}
	}
	return nil
}

// listObjects fetches one page.
func (n *nodes) listObjects(ctx context.Context, action string, req *coordv1.ListObjectsRequest) (page *coordv1.ListObjectsResponse, err error) {
	err = n.call(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		page, err = coordv1.NewInspectServiceClient(conn).ListObjects(ctx, req)
		return err
	})
	return page, err
}

// notFoundFailure returns the failure that no object has a name. If there are similar names, it
// suggests them.
func (n *nodes) notFoundFailure(ctx context.Context, action, name string, resources []resource) *failure {
	f := &failure{action: action, reason: "nobody holds it or waits for it", hint: "see coordctl get " + resources[0].plural, code: exitNotFound}
	if len(resources) == 1 && !grantedInTurn(resources[0].kind) {
		f.reason = "there is no such " + resources[0].name
	}
	if len(resources) > 1 {
		f.hint = "see coordctl get all"
	}
	var names []string
	for _, t := range resources {
		page, err := n.listObjects(ctx, action, &coordv1.ListObjectsRequest{Kind: t.kind, Prefix: searchPrefix(name), PageSize: maxNamesCompared})
		if err != nil {
			break // the suggestion is only a help
		}
		for _, o := range page.GetObjects() {
			names = append(names, o.GetName())
		}
	}
	if similar := nearest(name, names); len(similar) > 0 {
		f.hint = "did you mean " + strings.Join(humanize.QuoteAll(similar), " or ") + "?"
	}
	return f
}

// maxNamesCompared is how many names of a kind notFoundFailure looks at.
const maxNamesCompared = 1_000

// isNotFound reports whether a node answered that an object does not exist.
func isNotFound(err error) bool {
	f, ok := errors.AsType[*failure](err)
	return ok && f.code == exitNotFound
}

// maySkip reports whether a search in all kinds goes on although the cluster has refused the kind t. Nodes
// and credentials files that are older than limiters refuse those.
func maySkip(t resource, searched []resource, err error) bool {
	f, ok := errors.AsType[*failure](err)
	return ok && f.code == exitRefused && t.name == kindLimiter && len(searched) == len(objectResources())
}

// searchPrefix returns the start of a name, which notFoundFailure takes to be typed correctly.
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
		Kind: humanize.Kind(o.GetKind()), Name: o.GetName(), Holder: newPartyJSON(o.GetHolder()),
		Holders: o.GetHolders(), Waiting: o.GetWaiting(), Limit: o.GetLimit(), Held: o.GetHeld(),
		State: stateName(o.GetState()), Bucket: newBucketJSON(o.GetBucket(), o.GetTokens()),
		Delayed: o.GetDelayed(), SetAside: o.GetSetAside(),
	}
}

// An objectTable lists objects. It has only the columns that its kinds need.
type objectTable struct {
	pagedTable
	app          *app
	showKinds    bool // there are several kinds
	showPermits  bool // there may be semaphores
	showContents bool // there may be objects with content, such as channels
}

func (a *app) objectTable(resources []resource) *objectTable {
	t := &objectTable{app: a, pagedTable: pagedTable{w: a.stdout}, showKinds: len(resources) > 1}
	for _, o := range resources {
		t.showPermits = t.showPermits || o.kind == coordv1.Kind_KIND_SEMAPHORE
		t.showContents = t.showContents || !grantedInTurn(o.kind)
	}
	return t
}

// addPage adds a row for each object. It writes the rows when there are enough for a page.
func (t *objectTable) addPage(objects []*coordv1.ObjectSummary) error {
	for _, o := range objects {
		t.addObject(o)
	}
	if len(t.rows) < pageSize {
		return nil
	}
	return t.flush()
}

func (t *objectTable) addHeader() {
	t.addCells("KIND", "NAME", "HOLDER", "HELD", "WAITING", "PERMITS", "CONTENT", []string{"SESSION", "TOKEN", "TTL", "RENEWED", "VALUE", "NOTE"})
}

// addCells adds a row with the columns that this table has. wide are the columns of -o wide.
func (t *objectTable) addCells(kind, name, holder, held, waiting, permits, content string, wide []string) {
	cells := []string{name, holder, held, waiting}
	if t.showKinds {
		cells = append([]string{kind}, cells...)
	}
	if t.showPermits {
		cells = append(cells, permits)
	}
	if t.showContents {
		cells = append(cells, content)
	}
	if t.app.output == formatWide {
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
		holder, held = t.app.holderText(h, o.GetHolders()), humanize.Duration(h.GetFor().AsDuration())
		switch {
		case h.GetDelayed() != nil:
			held += ", free in " + humanize.Duration(h.GetDelayed().AsDuration())
		case h.GetPolling():
			held += ", reserved"
		case !humanize.HasLease(h):
			held += ", no TTL"
		case h.GetRedis():
			held += ", expires in " + humanize.Duration(humanize.LeaseLeft(h))
		}
		wide = []string{
			humanize.SessionID(h.GetSessionId()), cmp.Or(formatNonZero(h.GetToken()), "-"), leaseCell(h, h.GetTtl().AsDuration()),
			renewedCell(h), t.app.shortenText(h.GetValue()), t.app.shortenText(h.GetNote()),
		}
	}
	t.addCells(humanize.Kind(o.GetKind()), t.app.shortenName(o.GetName()), holder, held, strconv.FormatInt(o.GetWaiting(), 10), permits, humanize.Contents(o), wide)
}

// holderText names h, one of n holders.
func (a *app) holderText(h *coordv1.Party, n int64) string {
	s := a.shortenText(humanize.Party(h))
	if h.GetDelayed() != nil {
		s += ", gone"
	}
	switch {
	case n >= maxCountedHolders:
		s += ", " + strconv.Itoa(maxCountedHolders-1) + " or more others"
	case n > 1:
		s += " and " + strconv.FormatInt(n-1, 10) + " more"
	}
	return s
}

// maxCountedHolders is the number of holders to which a node counts in a list.
const maxCountedHolders = 100
