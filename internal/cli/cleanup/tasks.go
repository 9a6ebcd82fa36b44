package cleanup

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// Help is the help text that all cleanup commands share.
const Help = `coordctl previews what it will remove and asks for confirmation. If there is no terminal,
pass --yes. Removal runs in batches to avoid delaying other clients. During a failover,
coordctl waits up to --timeout (default 30s) for a new leader. If interrupted, it reports
its progress. The exit code is 0 even if nothing matched or some items remain.`

// addForm extends cmd with a bulk mode. If any of the given flags is set, cmd skips its own argument check
// and calls run instead of its own RunE.
func (d *driver) addForm(cmd *cobra.Command, flags []string, run func(args []string) error) {
	checkOne, runOne := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case slices.ContainsFunc(flags, cmd.Flags().Changed):
			return nil
		case d.dryRun:
			return app.UsageError(cmd, "--dry-run requires --"+strings.Join(flags, " or --"))
		}
		return checkOne(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(flags, cmd.Flags().Changed) {
			return run(args)
		}
		return runOne(cmd, args)
	}
}

// emptyPrefix is the error message for an empty --prefix, which is rejected to guard against unset shell
// variables.
const emptyPrefix = "--prefix is empty, which would match all names"

// WithDeleteByPrefix adds the --prefix form to the delete command.
func WithDeleteByPrefix(a *app.App, cmd *cobra.Command) *cobra.Command {
	prefix := cmd.Flags().String("prefix", "", "delete all objects of the kind whose names begin with `PREFIX`")
	d := newDriver(a, cmd)
	d.addForm(cmd, []string{"prefix"}, func(args []string) error {
		switch {
		case *prefix == "":
			return app.UsageError(cmd, emptyPrefix)
		case len(args) != 1:
			return app.UsageError(cmd, "--prefix requires a KIND (or all) and cannot be combined with a NAME")
		case args[0] == "all":
			return d.run(cmd.Context(), deleteTask("all", "object", app.ObjectResources(), *prefix))
		}
		kind, err := app.ParseObjectKind(args[0])
		if err != nil {
			return app.ArgError(cmd, err)
		}
		if !core.Kind(kind.Kind).Stored() {
			f := app.UsageError(cmd, "an unused "+kind.Name+" is removed automatically, so there is nothing to delete")
			f.Hint = "to release the ones that a client still holds, run: coordctl session revoke --principal NAME"
			return f
		}
		return d.run(cmd.Context(), deleteTask(kind.Plural, kind.Name, []app.Resource{kind}, *prefix))
	})
	return cmd
}

// deleteTask returns a task that deletes objects of the given kinds. The word parameter is what a user passes to
// "coordctl get" to select those kinds.
func deleteTask(word, noun string, kinds []app.Resource, prefix string) task {
	t := task{
		action: "delete objects", verb: "delete", past: "deleted", noun: noun, countsLeft: true,
		whyAlsoLeft: "created or changed since the preview, or ",
		whyLeft:     "in use; list their users with `coordctl get " + word + " " + shell.Operand(prefix+"*") + "`",
	}
	for _, kind := range kinds {
		if !core.Kind(kind.Kind).Stored() {
			continue
		}
		if kind.Kind == coordv1.Kind_KIND_CHAN {
			t.whyLeft += ", and purge the channels with `coordctl purge --prefix " + shell.Quote(prefix) + "`"
		}
		t.parts = append(t.parts, deletePart(kind, prefix, ""))
	}
	return t
}

// deletePart returns a part that deletes as many objects as one preview can cover. The from argument is the name at
// which to start.
func deletePart(kind app.Resource, prefix, from string) *part {
	p := &part{noun: kind.Name, scope: "with the prefix " + display.QuoteFull(prefix)}
	if kind.Kind == coordv1.Kind_KIND_CHAN {
		p.scope += ", including all elements"
	}
	p.call = func(ctx context.Context, c coordv1.UsageServiceClient, token string) (answer, error) {
		r, err := c.DeleteObjects(ctx, &coordv1.DeleteObjectsRequest{Kind: kind.Kind, Prefix: prefix, FromName: &from, PageToken: token})
		if next := r.GetNextName(); next != "" {
			p.rest = deletePart(kind, prefix, next)
			p.rest.noun = "more " + kind.Name
		}
		return r, err
	}
	return p
}

// WithRevokeByClient adds the --principal and --host forms to the "session revoke" command. now points to
// the value of that command's --now flag.
func WithRevokeByClient(a *app.App, cmd *cobra.Command, now *bool) *cobra.Command {
	var client clientFlags
	client.register(cmd, "revoke all sessions of")
	d := newDriver(a, cmd)
	d.addForm(cmd, []string{"principal", "host"}, func(args []string) error {
		if err := client.check(cmd); err != nil {
			return app.ArgError(cmd, err)
		}
		if len(args) > 0 {
			return app.UsageError(cmd, "specify only one of ID, --principal and --host")
		}
		return d.run(cmd.Context(), task{
			action: "revoke sessions", verb: "end", past: "ended", noun: "session", changesLeft: true, countsLeft: true,
			whyLeft: "with holds or tasks; each ends by the time its lease expires, or immediately with " +
				"`coordctl session revoke --now " + client.flag() + "`, even if its client is still writing",
			parts: []*part{{
				noun: "session", scope: "of " + client.name(),
				call: func(ctx context.Context, c coordv1.UsageServiceClient, token string) (answer, error) {
					return c.RevokeSessions(ctx, &coordv1.RevokeSessionsRequest{Principal: client.principal, Host: client.host, Now: *now, PageToken: token})
				},
			}},
		})
	})
	return cmd
}
