package keys

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/protocol"
)

const (
	// methodPrefix turns a Redis command name into a method name for the audit log.
	methodPrefix = "/redis/"

	// maxDescription limits the size of each string in a client's description, in bytes.
	maxDescription = 128

	// minRandomValue is the minimum length at which a value is assumed to be random rather than a constant.
	minRandomValue = 16

	whoNode = "node" // metadata key for the node's name in a client description
)

// A Client represents one Redis connection. Except for LoginLapsed, its methods are not safe for concurrent use.
type Client struct {
	service *Service
	address string
	caller  atomic.Pointer[admission.Caller]
	link    *link  // the link for the client's principal; nil until first use
	who     string // encoded description of the client
}

// Connect returns the Client of a new connection. state is nil without TLS.
func (s *Service) Connect(address string, state *tls.ConnectionState) *Client {
	c := &Client{service: s, address: address}
	c.caller.Store(s.cfg.Admission.IdentifyConnection(address, state))
	c.Describe("", "")
	return c
}

// Describe sets the client's name and library, which are displayed along with its keys. Either may be empty.
func (c *Client) Describe(name, library string) {
	clean := func(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxDescription)], "") }
	who := &coordv1.Who{
		Name:     cmp.Or(clean(name), "redis client "+clean(c.address)),
		Metadata: map[string]string{"address": clean(c.address), whoNode: clean(c.service.cfg.NodeName)},
	}
	if library != "" {
		who.Metadata["library"] = clean(library)
	}
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(who) // fails only for invalid UTF-8
	c.who = protocol.WithPrincipal(string(data), c.Principal())
}

// Authenticate logs the client in with a token, given as the password. user must be the token's principal,
// "default" or empty. On error, the client keeps its previous principal.
func (c *Client) Authenticate(user, password string) error {
	gate := c.service.cfg.Admission
	if !gate.HasRights() {
		return ErrNoPasswords
	}
	caller, err := gate.Login(c.caller.Load(), methodPrefix+"AUTH", user, password)
	switch {
	case errors.Is(err, oidc.ErrUnavailable):
		return refuse(ErrUnavailable, "%v; try again later", err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrWrongPassword, err)
	}
	c.caller.Store(caller)
	c.link = nil
	c.who = protocol.WithPrincipal(c.who, c.Principal())
	return nil
}

// CheckAuthenticated returns ErrUnauthenticated if the client needs credentials and has no currently valid ones.
func (c *Client) CheckAuthenticated(command string) error {
	return refusalOf(c.service.cfg.Admission.CheckLogin(c.caller.Load(), methodPrefix+command))
}

// LoginLapsed reports whether the client's token or certificate was once accepted but is no longer valid.
func (c *Client) LoginLapsed() bool { return c.service.cfg.Admission.LoginLapsed(c.caller.Load()) }

// Principal returns the principal of the client, or "" if it has none.
func (c *Client) Principal() string { return c.caller.Load().Principal() }

// Do executes op and calls answer with its result, whose status is always OK. command is the Redis command's
// name, for errors and the audit log. Do fills in the fields of op that depend on the client and the Options.
// The keys in op.Names may contain any bytes and have any length (rule R1).
//
// ctx must be cancelled as soon as the connection breaks. If the op created keys, answer must write the reply to
// the connection and return any write error. If ctx is cancelled first or answer fails, Do releases those keys
// (rule R6). Ops other than takes are executed even if ctx has been cancelled.
//
// If Do returns ErrUnauthenticated, ErrForbidden, ErrUnavailable, ErrLimit or ErrInvalid, the op had no effect.
// After any other error, the caller must close the connection without a reply.
func (c *Client) Do(ctx context.Context, command string, op keyop.Op, answer func(keyop.Result) error) error {
	if err := c.CheckAuthenticated(command); err != nil {
		return err
	}
	keys := op.Names
	if op.Names = lockNames(keys); !op.Valid() || op.Verb == keyop.Undo {
		return errInvalid()
	}
	s, method := c.service, methodPrefix+command
	leave, err := s.cfg.Admission.AdmitKeyOp(c.caller.Load(), method, &op, keys)
	if err != nil {
		return refusalOf(err)
	}
	defer leave()
	if c.link == nil {
		c.link = s.linkOf(c.Principal())
	}
	finish := func(o outcome) error {
		if applied := s.cfg.Replica.Index(); o.index > applied && len(op.Names) == 1 {
			s.hints.noteChange(&op, o.index, applied)
		}
		if err := c.checkResult(method, &op, o); err != nil {
			return err
		}
		return answer(o.Result)
	}
	if op.Verb == keyop.Take {
		return c.take(ctx, &op, finish)
	}
	ctx = context.WithoutCancel(ctx)
	sending, cancel := context.WithTimeout(ctx, sendLimit)
	defer cancel()
	check, err := c.link.check(sending, &op)
	switch {
	case err != nil:
		return err
	case check.Refused:
		return finish(outcome{Result: check.Result})
	}
	call, err := c.link.send(sending, c.address, &op)
	if err != nil {
		return err
	}
	o, err := call.await(ctx, sending)
	if err != nil {
		return err
	}
	return finish(o)
}

// take executes an acquisition for [Client.Do]. It rolls the acquisition back unless the finish callback succeeds.
func (c *Client) take(ctx context.Context, op *keyop.Op, finish func(outcome) error) error {
	s := c.service
	op.Queue = s.cfg.Queue && len(op.Names) == 1
	if s.cfg.UniqueValues && op.Match == keyop.MatchNothing {
		// Use IfLonger, because the original request may arrive after its retry. The late request must not shorten a
		// TTL that the client has extended since the retry.
		op.Match, op.Compare, op.If = keyop.MatchValue, op.Value, keyop.IfLonger
	}
	sending, cancel := context.WithTimeout(ctx, sendLimit)
	defer cancel()
	s.takes.awaitEqual(sending, op)
	check, err := c.link.check(sending, op)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return err
	case check.Refused:
		return finish(outcome{Result: check.Result})
	}
	op.Queue, op.Metadata = check.Queue, c.who
	settle := s.takes.add(op)
	call, err := c.link.send(sending, c.address, op)
	if err != nil {
		settle()
		return cmp.Or(context.Cause(ctx), err)
	}
	o, err := call.await(ctx, sending)
	if err = cmp.Or(context.Cause(ctx), err); err == nil {
		err = finish(o)
	}
	link := c.link
	if err == nil || !s.start(func() { defer settle(); link.undo(call) }) {
		settle()
	}
	return err
}

// checkResult records an op in the audit log, and returns an error unless it was executed.
func (c *Client) checkResult(method string, op *keyop.Op, o outcome) error {
	s := c.service
	if err := s.cfg.Admission.RecordKeyOp(c.caller.Load(), method, op, o.Result, o.index); err != nil {
		return refusalOf(err)
	}
	switch o.Status {
	case keyop.OK:
		s.warnOfRedlock(c.address, op, o.Keys)
		return nil
	case keyop.OverQuota, keyop.ClusterIsFull:
		s.cfg.Refusals.Add(telemetry.LimitObjects, 1)
		time.Sleep(s.cfg.Admission.RefusalDelay(c.caller.Load(), 1))
		u, _ := quota.DecodeUsage(o.Limit)
		return refuse(ErrLimit, "%s", s.cfg.Admission.ExplainQuota(c.caller.Load(), u))
	default:
		return errInvalid()
	}
}

func errInvalid() error {
	return refuse(ErrInvalid, "a command is limited to %d keys, a value of %d bytes, and a TTL of %d days",
		keyop.MaxKeys, keyop.MaxValue, keyop.MaxTTL/(24*time.Hour))
}

// warnOfRedlock logs a warning if an acquisition seems to come from a Redlock client that is configured with several
// nodes' addresses (rule R15).
func (s *Service) warnOfRedlock(address string, op *keyop.Op, keys []keyop.Key) {
	if keys[0].Twin == "" || len(op.Value) < minRandomValue {
		return
	}
	other := protocol.DecodeWho(keys[0].Twin).GetMetadata()[whoNode]
	if other != s.cfg.NodeName && s.warnings.Allow() {
		s.cfg.Logger.Warn("a Redis client is requesting the same lock with the same value from several nodes. A cluster acts as a single Redis server, "+
			"so a Redlock client can never reach its quorum: configure it with one address", "lock", op.Names[0], "client", address, "other_node", other)
	}
}

// ForeignValue returns the value that GET shows for a lock whose holder is keyop.HolderOther. The value is
// "coordd:" followed by the holder's session and name (rule R10). k must come from an op that had Reveal set.
func ForeignValue(k keyop.Key) string {
	return "coordd:" + k.Session.String() + ":" + protocol.DecodeWho(k.Metadata).GetName()
}
