package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/rpcerror"
)

const unlockHelp = `Revoke a client's hold on a lock. Specify KIND to revoke semaphore permits, an election's
leadership, a running once or an unacknowledged channel element instead. Any objects
acquired in the same call are also released. This command requires admin permission.

The client is told to stop, and unlock waits for it to release the hold. Its other holds
are unaffected. If the client does not comply within its TTL, its whole session is revoked
and ends when the lease expires. Two clients thus never believe they both hold the lock.

This can end the holder's process. A Go program that used a method such as Lock panics, and
a Python program exits with 79, if it still has the hold just before the next client can
acquire it. Programs that stop their work when they are told keep running.

HTTP clients, including Python and TypeScript, cannot be notified about a single hold, so
their session is revoked right away. A Redis key is released when its TTL expires.

With --now, the hold ends immediately, even if the client is still writing, leaving only
fencing tokens to protect your data. --now also overrides a lock-delay or minimum hold,
and can delete a Redis key that has no TTL.

If the object has several holds, unlock lists them. Select one with --session, adding
--seq if that session has more than one.

Exit codes: 0 released, 2 invalid usage (missing --force or ambiguous hold), 3 hold not
found, 5 rejected by the cluster, 76 outcome unknown, 124 timed out (revoked but not yet
released).`

func unlockCommand(a *app.App) *cobra.Command {
	u := &unlocker{App: a}
	cmd := &cobra.Command{
		Use:   "unlock --force [--now] [--session ID [--seq N]] [-w DUR] [KIND] NAME",
		Short: "Forcibly release another client's lock",
		Long:  unlockHelp,
		Example: `  coordctl unlock --force deploy
  coordctl unlock --force --now deploy
  coordctl unlock --force semaphore build --session 000000000000002a`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := u.parse(cmd, args); err != nil {
				return err
			}
			if u.nodes, err = a.OpenNodes(); err != nil {
				return err
			}
			defer u.nodes.Close()
			return a.Interruptible(cmd.Context(), u.run)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&u.force, "force", false, "confirm that you want to interrupt the holder (required)")
	flags.BoolVar(&u.now, "now", false, "end the hold immediately, even if its client is still running")
	flags.StringVar(&u.sessionText, "session", "", "revoke the hold that belongs to session `ID`")
	flags.Uint64Var(&u.seq, "seq", 0, "revoke the hold with sequence number `N`; requires --session")
	flags.VarP(&u.wait, "wait", "w", "wait up to `DUR` for the release; the hold stays revoked after a timeout")
	return cmd
}

// An unlocker implements the unlock command.
type unlocker struct {
	*app.App
	force, now  bool
	sessionText string
	seq         uint64 // the hold's sequence number; 0 matches any
	wait        app.Duration

	limited bool   // -w was given
	session uint64 // the holder's session ID; 0 matches any
	kind    coordv1.Kind
	name    string
	action  string
	nodes   *app.Nodes
}

func (u *unlocker) parse(cmd *cobra.Command, args []string) (err error) {
	u.kind, u.name, u.limited = coordv1.Kind_KIND_LOCK, args[len(args)-1], cmd.Flags().Changed("wait")
	u.action = "unlock " + strings.Join(display.QuoteAll(args), " ")
	if len(args) == 2 {
		t, err := app.ParseObjectKind(args[0])
		if err != nil {
			return app.ArgError(cmd, err)
		}
		if u.kind = t.Kind; !app.HasHolds(u.kind) {
			return app.UsageError(cmd, "a "+t.Name+" has no holders")
		}
	}
	if cmd.Flags().Changed("session") {
		if u.session, err = display.ParseSessionID(u.sessionText); err != nil {
			return app.UsageError(cmd, "--session "+display.Quote(u.sessionText)+": "+err.Error())
		}
	}
	switch {
	case u.name == "":
		return app.UsageError(cmd, "NAME is empty")
	case cmd.Flags().Changed("seq") && (u.seq == 0 || u.session == 0):
		return app.UsageError(cmd, "--seq must be at least 1 and requires --session")
	case !u.force:
		f := app.UsageError(cmd, "revoking a hold interrupts another client's work")
		f.Hint = "identify the holder with coordctl explain " + display.Kind(u.kind) + " " + shell.Operand(u.name) + ", then add --force"
		return f
	}
	return nil
}

func (u *unlocker) run(ctx context.Context) error {
	holders, err := u.fetchHolders(ctx)
	if err != nil {
		return err
	}
	p, err := u.choose(holders)
	if err != nil {
		return err
	}
	r, err := u.revoke(ctx, p)
	if err != nil {
		return u.revokeError(p, err)
	}
	u.notef("%s", u.revokedText(p, r))
	if within := r.GetEndsWithin().AsDuration(); within > 0 {
		if err := u.awaitEnd(ctx, p, within); err != nil {
			return err
		}
	}
	if u.Output == app.FormatJSON {
		return u.PrintResult(unlockJSON{
			Kind: display.Kind(u.kind), Name: u.name, Holder: newPartyJSON(p), Seq: p.GetSeq(),
			Now: u.now, SessionRevoked: r.GetSessionRevoked(), OtherObjects: r.GetOtherObjects(),
		}, nil)
	}
	u.notef("the hold has ended")
	return nil
}

// unlockJSON is the result of unlock, after the hold has ended.
type unlockJSON struct {
	Kind           string     `json:"kind"`
	Name           string     `json:"name"`
	Holder         *partyJSON `json:"holder"`
	Seq            uint64     `json:"seq"`
	Now            bool       `json:"now"`
	SessionRevoked bool       `json:"session_revoked"` // at the time of the revocation
	OtherObjects   int64      `json:"other_objects"`
}

// notef prints a progress message. It does nothing with -o json, where standard error carries only errors.
func (u *unlocker) notef(format string, args ...any) {
	if u.Output != app.FormatJSON {
		fmt.Fprintf(u.Stderr, "coordctl: %s: %s\n", u.action, fmt.Sprintf(format, args...))
	}
}

func (u *unlocker) fetchHolders(ctx context.Context) (holders []*coordv1.Party, err error) {
	err = u.nodes.Call(ctx, u.action, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewInspectServiceClient(conn).DescribeObject(ctx, &coordv1.DescribeObjectRequest{Kind: u.kind, Name: u.name})
		if holders = r.GetDescription().GetHolders(); rpcerror.ReasonOf(err) == coordv1.Reason_REASON_NOT_FOUND {
			return nil
		}
		return err
	})
	return holders, err
}

// choose returns the hold that the flags select. It fails unless exactly one hold matches.
func (u *unlocker) choose(holders []*coordv1.Party) (*coordv1.Party, error) {
	chosen := slices.DeleteFunc(slices.Clone(holders), func(p *coordv1.Party) bool {
		return u.session != 0 && p.GetSessionId() != u.session || u.seq != 0 && p.GetSeq() != u.seq
	})
	switch {
	case len(holders) == 0:
		return nil, &app.Failure{
			Action: u.action, Reason: "nobody holds a " + display.Kind(u.kind) + " with this name",
			Hint: "to search all kinds of objects, run: coordctl get all " + shell.Operand(u.name), Code: app.ExitNotFound,
		}
	case len(chosen) == 0:
		f := &app.Failure{Action: u.action, Reason: "that hold has ended or never existed", Hint: "omit --session and --seq only if you mean the current holder", Code: app.ExitNotFound}
		if len(holders) >= minHoldersListed {
			f.Reason, f.Hint = fmt.Sprintf("that hold is not among the %d holds listed by the cluster", len(holders)), "if it exists, revoke its session: coordctl session revoke "+display.SessionID(u.session)
		}
		return nil, f
	case len(chosen) == 1:
		return chosen[0], nil
	}
	if err := u.printChoices(chosen); err != nil {
		return nil, err
	}
	return nil, &app.Failure{
		Action: u.action, Reason: "there are several holds, so nothing was revoked",
		Hint: "choose one with --session ID, and with --seq N if that session has several", Code: app.ExitUsage,
	}
}

func (u *unlocker) printChoices(holders []*coordv1.Party) error {
	type choiceJSON struct {
		*partyJSON
		Seq uint64 `json:"seq"`
	}
	var list struct {
		Holders []choiceJSON `json:"holders"`
	}
	for _, p := range holders {
		list.Holders = append(list.Holders, choiceJSON{newPartyJSON(p), p.GetSeq()})
	}
	return u.PrintResult(list, func(t *app.Table) {
		t.Row("SESSION", "SEQ", "HELD", "HOLDER")
		for _, p := range holders {
			t.Row(display.SessionID(p.GetSessionId()), fmt.Sprint(p.GetSeq()), display.Duration(p.GetFor().AsDuration()), display.Party(p))
		}
	})
}

// revoke revokes a hold. If the call fails but might have taken effect, the Failure has MaybeDone set.
func (u *unlocker) revoke(ctx context.Context, p *coordv1.Party) (r *coordv1.RevokeHoldResponse, err error) {
	err = u.nodes.Call(ctx, u.action, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		r, err = coordv1.NewObjectServiceClient(conn).RevokeHold(ctx,
			&coordv1.RevokeHoldRequest{Kind: u.kind, Name: u.name, SessionId: p.GetSessionId(), Seq: p.GetSeq(), Now: u.now})
		return err
	})
	return r, err
}

// revokeError adds advice to an error from revoke.
func (u *unlocker) revokeError(p *coordv1.Party, err error) error {
	f, ok := errors.AsType[*app.Failure](err)
	switch {
	case !ok:
		return err
	case rpcerror.ReasonOf(f.Err) == coordv1.Reason_REASON_UNFIT && !display.HasLease(p) && !u.now:
		f.Hint = "end it immediately with --now"
	case f.Code == app.ExitNotFound && !f.MaybeDone:
		f.Reason, f.Hint = "the hold of "+display.Party(p)+" has just ended, so nothing was revoked", ""
	case f.Code == app.ExitNotFound:
		f.Reason = "the hold of " + display.Party(p) + " has already ended"
	}
	return app.WithOutcome(f)
}

// revokedText describes whose hold was revoked, and the consequences.
func (u *unlocker) revokedText(p *coordv1.Party, r *coordv1.RevokeHoldResponse) string {
	s := "revoked the hold of " + display.Party(p)
	if id := display.SessionID(p.GetSessionId()); !strings.Contains(s, id) { // an unnamed client is already described by its session ID
		s += ", session " + id
	}
	if n := int(r.GetOtherObjects()); n > 0 {
		s += ", which includes " + display.Plural(n, "other object")
	}
	switch ended := r.GetEndsWithin().AsDuration() == 0; {
	case p.GetDelayed() != nil && !ended:
		return s + "; the client has already released it; pass --now to skip the remaining lock-delay or minimum hold"
	case p.GetDelayed() != nil:
		return s + "; the client had already released it, but a lock-delay or minimum hold was still in effect"
	case p.GetPolling():
		return s + "; its client has lost its turn"
	case ended:
		s += "; its client may still be running, and only the fencing token protects the data that it writes"
	case p.GetRedis():
		s += "; its client is not notified, but cannot extend the key"
	case !r.GetSessionRevoked():
		s += "; its client will be told to stop, and will lose its whole session if it keeps the hold for " + display.Duration(p.GetTtl().AsDuration())
	}
	if r.GetSessionRevoked() && !p.GetRedis() {
		s += "; the whole session is revoked, and its other holds end when its lease expires"
	}
	return s
}

// unlockLine returns the command line that revokes p's hold. It returns "" if the object's name looks
// like a flag.
func (e *explainer) unlockLine(d *coordv1.Description, p *coordv1.Party) string {
	if strings.HasPrefix(d.GetName(), "-") {
		return ""
	}
	s := e.unlockCommandLine(d.GetKind(), d.GetName(), p.GetSessionId())
	if len(d.GetHolders()) > 1 {
		s += fmt.Sprint(" --seq ", p.GetSeq())
	}
	return s
}

// unlockCommandLine returns the command line that revokes a session's hold on an object.
func (e *explainer) unlockCommandLine(kind coordv1.Kind, name string, session uint64) string {
	s := e.CommandPrefix() + "unlock --force "
	if kind != coordv1.Kind_KIND_LOCK {
		s += display.Kind(kind) + " "
	}
	return s + shell.Quote(name) + " --session " + display.SessionID(session)
}
