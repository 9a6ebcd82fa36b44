package inspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/cleanup"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/rpcerror"
)

func sessionCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:   "session",
		Short: "List or revoke sessions",
		Example: `  coordctl session ls
  coordctl session revoke 000000000000002a`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var now bool
	revoke := &cobra.Command{
		Use:   "revoke [--now] ID\n  coordctl session revoke [--now] --principal NAME | --host IP [--dry-run] [--yes]",
		Short: "Revoke a session and release everything it holds",
		Long: `Revoke a session. The cluster asks the client to stop and rejects further lease renewals.
The session ends when its lease expires, at the latest. With --now, it ends immediately.
If the client is still running at that point, only fencing tokens protect your data.

This can end the client's process. A Go program that used a method such as Lock panics, and
a Python program exits with 79, if it does not release its holds in time.

ID is the 16-digit hexadecimal session ID found in "coordctl session ls", "coordctl
describe" and COORD_SESSION_ID. An ID of any other length is parsed as decimal, the format
used by the HTTP API.

Each Redis lock key has its own session, which appears in "describe" and "explain" but not
in "session ls". A Redis client is not notified when its key is revoked, but can no longer
extend it. Removing a key that has no TTL requires --now.

With --principal or --host, revoke all of a client's sessions and keys. Sessions with no
holds or tasks end immediately. A program that is still running can open new sessions.

` + cleanup.Help,
		Example: `  coordctl session revoke 000000000000002a
  coordctl session revoke --now 000000000000002a
  coordctl session revoke --principal team-a --dry-run`,
		Args:                  app.ArgRange(1, 1),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := display.ParseSessionID(args[0])
			if err != nil {
				fail := app.UsageError(cmd, display.Quote(args[0])+": "+err.Error())
				fail.Hint = "see coordctl session ls"
				return fail
			}
			return revokeSession(cmd.Context(), a, id, now)
		},
	}
	revoke.Flags().BoolVar(&now, "now", false, "end the session immediately, even if its client is still running")
	group.AddCommand(sessionListCommand(a), cleanup.WithRevokeByClient(a, revoke, &now))
	return group
}

func sessionListCommand(a *app.App) *cobra.Command {
	var principal string
	cmd := &cobra.Command{
		Use:   "ls",
		Short: "List sessions",
		Long: `List sessions and the principals that opened them. If you lack permission to read all
sessions, only your own principal's sessions are listed.`,
		Example: `  coordctl session ls -o json
  coordctl session ls --principal billing`,
		Annotations: map[string]string{app.SupportsWide: ""},
		Args:        app.ArgRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("principal") && principal == "" {
				return app.UsageError(cmd, "--principal is empty")
			}
			return listSessions(cmd.Context(), a, "session ls", principal, app.ParsePattern(nil))
		},
	}
	cmd.Flags().StringVar(&principal, "principal", "", "list only sessions opened by principal `NAME`")
	return cmd
}

type sessionJSON struct {
	ID        string            `json:"id"`
	Name      string            `json:"name"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Principal string            `json:"principal,omitempty"`
	TTL       string            `json:"ttl"`
	Remaining string            `json:"remaining"`
	Holds     int64             `json:"holds"`
	Waits     int64             `json:"waits"`
	Revoked   bool              `json:"revoked"`
}

// listSessions prints the sessions whose ID or name matches. An empty principal selects all principals.
func listSessions(ctx context.Context, a *app.App, action, principal string, names app.NamePattern) error {
	list, own, err := fetchSessions(ctx, a, action, principal)
	if err != nil {
		return err
	}
	if own {
		fmt.Fprintln(a.Stderr, "coordctl: showing only your principal's sessions; listing others requires read permission on session/*")
	}
	sessions := make([]sessionJSON, 0, len(list.GetSessions()))
	for _, s := range list.GetSessions() {
		if v := newSessionJSON(s); names.Matches(v.ID) || names.Matches(v.Name) {
			sessions = append(sessions, v)
		}
	}
	if len(sessions) == 0 && !names.Prefix {
		return &app.Failure{Action: action, Reason: "there is no such session", Hint: "see coordctl session ls", Code: app.ExitNotFound}
	}
	return a.PrintResult(struct {
		Index    string        `json:"index"`
		Sessions []sessionJSON `json:"sessions"`
	}{strconv.FormatUint(list.GetIndex(), 10), sessions}, func(t *app.Table) { sessionRows(t, sessions, a.Output == app.FormatWide) })
}

// fetchSessions returns a principal's sessions, or all sessions if principal is empty. If the user may not read all
// sessions, it returns only the user's own sessions, and the own result is true.
func fetchSessions(ctx context.Context, a *app.App, action, principal string) (list *coordv1.ListSessionsResponse, own bool, err error) {
	err = a.CallAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		list = new(coordv1.ListSessionsResponse)
		for req := (&coordv1.ListSessionsRequest{PageSize: 10_000, Principal: principal, Own: own}); ; {
			page, err := coordv1.NewSessionServiceClient(conn).ListSessions(ctx, req)
			if rpcerror.ReasonOf(err) == coordv1.Reason_REASON_FORBIDDEN && principal == "" && !own {
				req.Own, own = true, true
				continue
			}
			if err != nil {
				return err
			}
			list.Index, list.Sessions = page.GetIndex(), append(list.GetSessions(), page.GetSessions()...)
			if req.PageToken = page.GetNextPageToken(); req.GetPageToken() == "" {
				return nil
			}
		}
	})
	return list, own, err
}

func newSessionJSON(s *coordv1.Session) sessionJSON {
	return sessionJSON{
		ID:        display.SessionID(s.GetSessionId()),
		Name:      s.GetWho().GetName(),
		Metadata:  s.GetWho().GetMetadata(),
		Principal: s.GetWho().GetPrincipal(),
		TTL:       s.GetTtl().AsDuration().String(),
		Remaining: formatMillis(s.GetRemaining().AsDuration()),
		Holds:     s.GetHolds(),
		Waits:     s.GetWaits(),
		Revoked:   s.GetRevoked(),
	}
}

func sessionRows(t *app.Table, sessions []sessionJSON, wide bool) {
	head := []string{"ID", "NAME", "HOST", "PID", "TTL", "REMAINING", "HOLDS", "WAITS", "STATE"}
	if wide {
		head = append(head, "METADATA")
	}
	principals := slices.ContainsFunc(sessions, func(v sessionJSON) bool { return v.Principal != "" })
	if principals {
		head = append(head, "PRINCIPAL")
	}
	t.Row(head...)
	for _, v := range sessions {
		state := "live"
		if v.Revoked {
			state = "revoked"
		}
		cells := []string{
			v.ID, display.QuoteOrDash(v.Name), display.QuoteOrDash(v.Metadata["host"]), display.QuoteOrDash(v.Metadata["pid"]), v.TTL, v.Remaining,
			strconv.FormatInt(v.Holds, 10), strconv.FormatInt(v.Waits, 10), state,
		}
		if wide {
			cells = append(cells, metadataText(v.Metadata))
		}
		if principals {
			cells = append(cells, display.QuoteOrDash(v.Principal))
		}
		t.Row(cells...)
	}
}

// metadataText returns the metadata that has no column of its own.
func metadataText(metadata map[string]string) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if key != "host" && key != "pid" {
			all = append(all, display.QuoteFull(key)+"="+display.QuoteFull(metadata[key]))
		}
	}
	return cmp.Or(strings.Join(all, " "), "-")
}

func revokeSession(ctx context.Context, a *app.App, id uint64, now bool) error {
	action := "session revoke " + display.SessionID(id)
	redis := !now && isUnlisted(ctx, a, action, id) // check first, because a native client may close a revoked session immediately
	err := a.CallAnyNode(ctx, action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewSessionServiceClient(conn).RevokeSession(ctx,
			&coordv1.RevokeSessionRequest{SessionId: id, Now: now})
		return err
	})
	if err != nil {
		return app.WithOutcome(err)
	}
	if redis {
		fmt.Fprintf(a.Stderr, "coordctl: session %[1]s revoked; its Redis client is not notified, but cannot extend the key, which expires after its TTL; "+
			"if the key has no TTL or must be deleted immediately, run: %[2]ssession revoke --now %[1]s\n", display.SessionID(id), a.CommandPrefix())
		return nil
	}
	if now {
		fmt.Fprintf(a.Stderr, "coordctl: session %s ended; its client may still be running, and only the fencing token protects the data that it writes\n", display.SessionID(id))
		return nil
	}
	fmt.Fprintf(a.Stderr, "coordctl: session %s revoked; its client will be told to stop, and the session will end by the time its lease expires\n", display.SessionID(id))
	return nil
}
