package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/cmd/internal/cmdline/completion"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// This file implements shell completion for arguments and flag values. The scripts from
// cmd/internal/cmdline/completion run coordctl when the user presses TAB. Completion only reads from the
// cluster, and opens no session. On any error, it silently offers no candidates.

const (
	// completionTimeout limits how long the user waits for candidates.
	completionTimeout = 400 * time.Millisecond

	// maxCompletions is the maximum number of names to fetch. If more names match what the user has typed,
	// none are offered. Given a truncated list, the shell would insert its common prefix as if that were the
	// only choice.
	maxCompletions = 1_000
)

// A nameSource returns the candidates for an argument, given the arguments before it. Each name may be
// followed by a tab and a description.
type nameSource func(ctx context.Context, n *app.Nodes, before []string, prefix string) ([]string, error)

// argumentSources maps each command to the sources of candidates for its arguments.
func argumentSources() map[string][]nameSource {
	lock, semaphore, election := objectsOf(coordv1.Kind_KIND_LOCK), objectsOf(coordv1.Kind_KIND_SEMAPHORE), objectsOf(coordv1.Kind_KIND_ELECTION)
	channel, group, table := objectsOf(coordv1.Kind_KIND_CHAN), objectsOf(coordv1.Kind_KIND_WAIT_GROUP), objectsOf(coordv1.Kind_KIND_MAP)
	return map[string][]nameSource{
		"lock": {lock}, "sem": {semaphore}, "elect": {election}, "shards": {semaphore}, "once": {objectsOf(coordv1.Kind_KIND_ONCE)}, "cron": {},
		"send": {channel}, "recv": {channel}, "close": {channel}, "retry-policy": {channel}, "redrive": {channel}, "purge": {channel},
		"job ls": {channel}, "job rm": {channel, jobIDs},
		"limit":         {objectsOf(coordv1.Kind_KIND_LIMITER)},
		"waitgroup run": {group}, "waitgroup add": {group}, "waitgroup done": {group}, "waitgroup wait": {group},
		"map get": {table, mapKeys}, "map put": {table, mapKeys}, "map delete": {table, mapKeys}, "map list": {table}, "map watch": {table},
		"get":      {kindPlurals, namesOfKind},
		"describe": {kindNames, namesOfKind}, "delete": {kindNamesAndAll, namesOfKind}, "explain": {kindsAndNames, namesOfKindOrSet},
		"session revoke": {sessionNames}, "unlock": {heldKindsAndLocks, namesOfKind}, "can-i": {verbNames, kindNames},
		"member rm": {memberNames}, "member replace": {memberNames}, "member transfer": {memberNames}, "member add": {},
		"usage": {prefixes},
		"bench": {}, "status": {}, "top": {}, "version": {}, "session ls": {}, "member ls": {}, "snapshot skip-wait": {},
	}
}

// registerCompletions registers the completion functions with cobra. For commands that are not in
// argumentSources, the shell completes file names.
func registerCompletions(a *app.App, root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	for path, sources := range argumentSources() {
		if cmd, rest, err := root.Find(strings.Fields(path)); err == nil && len(rest) == 0 {
			cmd.ValidArgsFunction = completeArgument(a, sources)
		}
	}
	registerFlagCompletions(a, root)
	completion.ImproveScripts(root, "commands, flags, files, and the\nnames of the cluster's locks, channels and other objects")
}

// completeArgument returns the function that completes the arguments of a command.
func completeArgument(a *app.App, sources []nameSource) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if slices.Contains(a.Args[:len(a.Args)-1], "--") {
			return nil, cobra.ShellCompDirectiveDefault // after "--" comes the user's own command
		}
		i := len(args)
		if strings.HasSuffix(cmd.Use, "...") { // the last argument can be repeated
			i = min(i, len(sources)-1)
		}
		if i < 0 || i >= len(sources) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names, err := namesFrom(a, cmd, sources[i], args, prefix)
		if err != nil || len(names) > maxCompletions {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// namesFrom connects using the flags on the partial command line, and returns the names that begin with
// prefix. It omits names that would need quoting, because shells insert the candidates' common prefix
// without quoting it.
func namesFrom(a *app.App, cmd *cobra.Command, source nameSource, before []string, prefix string) ([]string, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	a.Timeout = app.Duration(completionTimeout)
	if err := a.LoadCredentials(ctx, cmd); err != nil {
		return nil, err
	}
	nodes, err := a.OpenNodes()
	if err != nil {
		return nil, err
	}
	defer nodes.Close()
	names, err := source(ctx, nodes, before, prefix)
	return slices.DeleteFunc(names, func(s string) bool {
		name, _, _ := strings.Cut(s, "\t")
		return !strings.HasPrefix(name, prefix) || !shell.IsWord(name)
	}), err
}

func verbNames(context.Context, *app.Nodes, []string, string) ([]string, error) {
	return []string{"read", "acquire", "admin"}, nil
}

// objectsOf offers the names of the objects of the given kind, or of all kinds if kind is unspecified.
func objectsOf(kind coordv1.Kind) nameSource {
	return func(ctx context.Context, n *app.Nodes, _ []string, prefix string) (names []string, err error) {
		page, err := n.ListObjects(ctx, "complete", &coordv1.ListObjectsRequest{Kind: kind, Prefix: prefix, PageSize: maxCompletions})
		for _, o := range page.GetObjects() {
			names = append(names, o.GetName())
		}
		if page.GetNextPageToken() != "" {
			return nil, err
		}
		return names, err
	}
}

// namesOfKind offers the names that exist for the kind given as the first argument.
func namesOfKind(ctx context.Context, n *app.Nodes, before []string, prefix string) ([]string, error) {
	t, err := app.ParseResource(before[0])
	switch {
	case before[0] == "all":
		return objectsOf(coordv1.Kind_KIND_UNSPECIFIED)(ctx, n, before, prefix)
	case err != nil:
		return nil, err
	case t.Name == "session":
		return sessionNames(ctx, n, before, prefix)
	case t.Name == "member":
		return memberNames(ctx, n, before, prefix)
	}
	return objectsOf(t.Kind)(ctx, n, before, prefix)
}

// namesOfKindOrSet is like namesOfKind, but also accepts the kind "shards". Each shard set is stored as a
// semaphore.
func namesOfKindOrSet(ctx context.Context, n *app.Nodes, before []string, prefix string) ([]string, error) {
	if before[0] == "shards" {
		before = []string{"semaphore"}
	}
	return namesOfKind(ctx, n, before, prefix)
}

func kindNames(context.Context, *app.Nodes, []string, string) (names []string, err error) {
	for _, t := range app.ObjectResources() {
		names = append(names, t.Name)
	}
	return names, nil
}

func kindNamesAndAll(ctx context.Context, n *app.Nodes, before []string, prefix string) ([]string, error) {
	names, err := kindNames(ctx, n, before, prefix)
	return append(names, "all"), err
}

// prefixes offers the prefixes of object names, each ending at the first slash or colon after the typed text.
func prefixes(ctx context.Context, n *app.Nodes, before []string, prefix string) (found []string, err error) {
	names, err := objectsOf(coordv1.Kind_KIND_UNSPECIFIED)(ctx, n, before, prefix)
	for _, name := range names {
		if i := strings.IndexAny(strings.TrimPrefix(name, prefix), "/:"); i >= 0 {
			found = append(found, name[:len(prefix)+i+1])
		}
	}
	slices.Sort(found)
	return slices.Compact(found), err
}

// clientsBy offers the principals or hosts that are using any resources.
func clientsBy(name func(*coordv1.ClientUsage) string) nameSource {
	return func(ctx context.Context, n *app.Nodes, _ []string, _ string) (names []string, err error) {
		err = n.Call(ctx, "complete", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			r, err := coordv1.NewUsageServiceClient(conn).GetUsage(ctx, &coordv1.GetUsageRequest{Stale: true})
			for _, c := range r.GetClients() {
				if name(c) != "" {
					names = append(names, name(c))
				}
			}
			return err
		})
		return names, err
	}
}

func kindPlurals(context.Context, *app.Nodes, []string, string) ([]string, error) {
	names := []string{"all"}
	for _, t := range app.Resources() {
		names = append(names, t.Plural)
	}
	return names, nil
}

func kindsAndNames(ctx context.Context, n *app.Nodes, before []string, prefix string) ([]string, error) {
	kinds, _ := kindNames(ctx, n, before, prefix)
	names, err := objectsOf(coordv1.Kind_KIND_UNSPECIFIED)(ctx, n, before, prefix)
	return slices.Concat(kinds, []string{"shards"}, names), err
}

// heldKindsAndLocks offers the names of locks, and the kinds of objects that can be held.
func heldKindsAndLocks(ctx context.Context, n *app.Nodes, before []string, prefix string) ([]string, error) {
	names, err := objectsOf(coordv1.Kind_KIND_LOCK)(ctx, n, before, prefix)
	for _, t := range app.ObjectResources() {
		if app.HasHolds(t.Kind) {
			names = append(names, t.Name)
		}
	}
	return names, err
}

// mapKeys offers the keys of the map given as the first argument.
func mapKeys(ctx context.Context, n *app.Nodes, before []string, _ string) (names []string, err error) {
	err = n.Call(ctx, "complete", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewMapServiceClient(conn).Range(ctx, &coordv1.RangeRequest{Name: before[0]})
		for _, e := range r.GetEntries() {
			names = append(names, string(e.GetKey()))
		}
		return err
	})
	return names, err
}

// jobIDs offers the IDs of the jobs in the channel given as the first argument, except those already given.
func jobIDs(ctx context.Context, n *app.Nodes, before []string, _ string) (ids []string, err error) {
	err = n.Call(ctx, "complete", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewUsageServiceClient(conn).ListJobs(ctx, &coordv1.ListJobsRequest{Name: before[0], PageSize: maxCompletions, Stale: true})
		for _, j := range r.GetJobs() {
			if r.GetNextPageToken() == "" && !slices.Contains(before[1:], j.GetId()) {
				ids = append(ids, j.GetId())
			}
		}
		return err
	})
	return ids, err
}

// sessionNames offers the ids of sessions, with the names of their clients.
func sessionNames(ctx context.Context, n *app.Nodes, _ []string, _ string) (ids []string, err error) {
	err = n.Call(ctx, "complete", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewSessionServiceClient(conn).ListSessions(ctx, &coordv1.ListSessionsRequest{PageSize: maxCompletions})
		for _, s := range r.GetSessions() {
			ids = append(ids, describedName(display.SessionID(s.GetSessionId()), display.Client(s.GetSessionId(), s.GetWho(), "")))
		}
		if r.GetNextPageToken() != "" {
			ids = nil
		}
		return err
	})
	return ids, err
}

// memberNames offers the names of members, with their peer addresses. If a member's name is unknown, it
// offers the ID instead.
func memberNames(ctx context.Context, n *app.Nodes, _ []string, _ string) (names []string, err error) {
	err = n.Call(ctx, "complete", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
		for _, m := range s.GetMembers() {
			names = append(names, describedName(cmp.Or(m.GetName(), m.GetId()), m.GetPeerAddress()))
		}
		return err
	})
	return names, err
}

// describedName appends a description to a name. It drops any characters in the description that a shell
// could interpret.
func describedName(name, description string) string {
	return name + "\t" + strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune(" _-./:,()", r) {
			return r
		}
		return -1
	}, description)
}
