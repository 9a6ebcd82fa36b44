package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/raftstore"
)

// askMemberTimeout limits how long a node waits when it asks other members about an unknown node.
const askMemberTimeout = 2 * time.Second

// A TLS secures a peer port, so that only nodes can use it.
type TLS struct {
	// Server is for inbound connections. It must require and verify a certificate.
	Server *tls.Config
	// Client returns the configuration for a connection to a node whose certificate must be valid
	// for host.
	Client func(host string) *tls.Config
}

// A peerCert is the certificate that the dialing node presented. Without TLS, it is nil and the node is trusted.
type peerCert struct {
	cert    *x509.Certificate
	problem string // why this is not a valid node certificate; empty if it is valid
}

// acceptTLS performs the TLS handshake on an inbound connection.
func (m *Mux) acceptTLS(conn net.Conn) (net.Conn, *peerCert, error) {
	if m.cfg.TLS == nil {
		return conn, nil, nil
	}
	secured := tls.Server(conn, m.cfg.TLS.Server)
	if err := secured.Handshake(); err != nil {
		if !notTLS(err) {
			certs.Linger(conn)
			m.logRejection(refusedCertificate, "the peer's certificate is not accepted by this node: "+err.Error(), handshakeRequest{}, conn.RemoteAddr())
		}
		return conn, nil, err
	}
	state := secured.ConnectionState()
	if !validForServers(state.VerifiedChains) {
		return secured, &peerCert{problem: "this is a client certificate, which does not allow server authentication; to create a node certificate, run: coordctl cert node"}, nil
	}
	return secured, &peerCert{cert: state.PeerCertificates[0]}, nil
}

// notTLS reports whether a TLS handshake failed because the other side did not speak TLS or closed the
// connection. Port scanners and TCP health checks do that, so it is not worth a log line.
func notTLS(err error) bool {
	var header tls.RecordHeaderError
	var network net.Error
	return errors.Is(err, io.EOF) || errors.As(err, &header) || errors.As(err, &network)
}

// validForServers reports whether a certificate that was verified for client authentication also allows server
// authentication. The certificates of coordd's clients do not allow it, so a client cannot impersonate a node even if
// the same CA signs both kinds of certificate.
func validForServers(chains [][]*x509.Certificate) bool {
	clientOnly := func(c *x509.Certificate) bool {
		anyUsage := len(c.ExtKeyUsage) == 0 && c.IsCA
		return !anyUsage && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
	}
	return slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return !slices.ContainsFunc(chain, clientOnly) })
}

// dialTLS performs the TLS handshake on an outbound connection. The certificate must be valid for address, and also for
// listed unless that is empty.
func (m *Mux) dialTLS(ctx context.Context, conn net.Conn, address, listed string) (net.Conn, error) {
	if m.cfg.TLS == nil {
		return conn, nil
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return conn, err
	}
	secured := tls.Client(conn, m.cfg.TLS.Client(host))
	switch err := secured.HandshakeContext(ctx); {
	case closedByPeer(err):
		return conn, fmt.Errorf("the remote end closed the connection: it does not use TLS, has too many connections, or is %w", ErrNotPeer)
	case err != nil:
		return conn, err
	case listed != "" && secured.ConnectionState().PeerCertificates[0].VerifyHostname(hostOf(listed)) != nil:
		return conn, errPreviousHost
	}
	return secured, nil
}

// checkAddress rejects a request unless its certificate is a node certificate that is valid for the claimed
// address. The address matters because a fresh node uses it to decide whether to adopt the sender's cluster id.
func (c *peerCert) checkAddress(req handshakeRequest) (responseCode, string) {
	if c == nil || req.Version != version { // the address is not parsed if the version differs
		return accepted, ""
	}
	if problem := c.hostProblem(req.Address); problem != "" {
		return refusedCertificate, problem
	}
	return accepted, ""
}

// hostProblem returns the reason why the certificate is not valid for a node at the given peer address, or ""
// if it is valid.
func (c *peerCert) hostProblem(address string) string {
	if c.problem != "" {
		return c.problem
	}
	host, _, err := net.SplitHostPort(address)
	if err == nil {
		err = c.cert.VerifyHostname(host)
	}
	if err != nil {
		return fmt.Sprintf("the certificate is not valid for %s; issue a certificate for that host, or check --advertise-peer", address)
	}
	return ""
}

// checkMember rejects nodes that are not members, and nodes whose certificate is not valid for the member's address.
func (m *Mux) checkMember(cert *peerCert, req handshakeRequest) (responseCode, string) {
	member, code, text := m.findMember(cert, func(known raftstore.Member) bool { return known.ID == req.Node })
	if code == refusedNotMember {
		text = fmt.Sprintf("node %s is not a member of this cluster; to add it, run: coordctl member add %s", req.Node, shell.Operand(req.Address))
	}
	if code != accepted || member.ID == "" {
		return code, text
	}
	if problem := cert.hostProblem(member.Address); problem != "" {
		return refusedCertificate, problem
	}
	return accepted, ""
}

// checkEtcdCert rejects a connection to this node's etcd member unless the certificate is valid for some
// member's host. etcd itself checks the sender and recipient of each request.
func (m *Mux) checkEtcdCert(conn net.Conn, cert *peerCert) error {
	if cert == nil {
		return nil
	}
	code, text := refusedCertificate, cert.problem
	if text == "" {
		_, code, text = m.findMember(cert, func(known raftstore.Member) bool { return cert.hostProblem(known.Address) == "" })
	}
	if code == refusedNotMember {
		code, text = refusedCertificate, "the certificate is not valid for the address of any member"
	}
	if code == accepted {
		return nil
	}
	m.logRejection(code, text, handshakeRequest{}, conn.RemoteAddr())
	return errors.New(text)
}

// findMember checks that a connection comes from a member, and returns the first member that satisfies the matches
// function. The check requires TLS and a member list. If TLS is disabled or this node has never learned the members,
// findMember accepts the connection without returning a member. A member that has not loaded its list yet rejects the
// connection.
//
// This node's member list might be stale. For example, the current leader might have joined while this node was down.
// If this node rejected that leader, it would never receive the new list. Before rejecting a connection, findMember
// therefore asks the known members for their lists. Their responses can be trusted because they are authenticated with
// TLS.
func (m *Mux) findMember(cert *peerCert, matches func(raftstore.Member) bool) (member raftstore.Member, code responseCode, text string) {
	if cert == nil {
		return member, accepted, ""
	}
	members := m.cfg.Members()
	if len(members) == 0 {
		members = m.cfg.Identity.InitialMembers()
	}
	if len(members) == 0 {
		if m.cfg.Identity.Phase() == PhaseMember {
			return member, refusedStarting, "this node is starting and has not loaded the member list yet"
		}
		return member, accepted, "" // no members are known yet, and the cluster id came from a node with a valid certificate
	}
	if i := slices.IndexFunc(members, matches); i >= 0 {
		return members[i], accepted, ""
	}
	if member, ok := m.askForMember(members, matches); ok {
		return member, accepted, ""
	}
	return member, refusedNotMember, "not a member of this cluster"
}

// askForMember asks the given members for their member lists, and returns the first entry that matches.
func (m *Mux) askForMember(members []raftstore.Member, matches func(raftstore.Member) bool) (found raftstore.Member, ok bool) {
	ctx, cancel := m.withTimeout(context.Background(), askMemberTimeout)
	defer cancel()
	m.askAll(ctx, members, func(info NodeInfo) {
		if i := slices.IndexFunc(info.Members, matches); i >= 0 {
			found, ok = info.Members[i], true
			cancel()
		}
	})
	return found, ok
}

// closedByPeer reports whether the other side closed the connection. The system returns ECONNRESET
// instead of EOF if the other side had not read everything.
func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

// explainAlert adds an explanation if err is a TLS alert from the other side. A TLS 1.3 server sends its alert
// after the client has finished the handshake, so the alert surfaces as an error from a later read.
func explainAlert(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return fmt.Errorf("the peer does not accept this node's certificate (%w): check --peer-cert-file on this node, "+
			"--peer-trusted-ca-file on the peer, and the clocks on both machines", alert.Err)
	}
	return err
}

// underlying returns the connection that the Mux accepted, without its tls.Conn and prefixedConn wrappers.
func underlying(conn net.Conn) net.Conn {
	if prefixed, ok := conn.(prefixedConn); ok {
		conn = prefixed.Conn
	}
	if secured, ok := conn.(*tls.Conn); ok {
		return secured.NetConn()
	}
	return conn
}
