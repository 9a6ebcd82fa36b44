package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"coordd.dev/internal/rpc/certs"
)

// DialCalls opens a connection for forwarding client calls to another member.
func (m *Mux) DialCalls(ctx context.Context, nodeID string) (net.Conn, error) {
	member, ok := memberByID(m.cfg.Members(), nodeID)
	if !ok {
		return nil, fmt.Errorf("dial node %s: %w", nodeID, ErrNotMember)
	}
	return m.dial(ctx, purposeCalls, member.Address, nodeID)
}

// dial connects to the node whose id is target, or to any node at the address if target is empty.
func (m *Mux) dial(ctx context.Context, p purpose, address, target string) (net.Conn, error) {
	ctx, cancel := m.withTimeout(ctx, handshakeTimeout)
	defer cancel()
	return m.connect(ctx, m.newRequest(p, target), address)
}

func (m *Mux) newRequest(p purpose, target string) handshakeRequest {
	id := m.cfg.Identity
	return handshakeRequest{Purpose: p, Cluster: id.ClusterID(), Target: target, LastSeen: id.LastSeen(target)}
}

// connect opens a connection and performs the handshake. The returned connection has no deadline.
func (m *Mux) connect(ctx context.Context, req handshakeRequest, address string) (_ net.Conn, err error) {
	req.Node, req.Address = m.cfg.Identity.NodeID(), m.cfg.Address
	if address, err = m.followRoute(&req, address); err != nil {
		return nil, err
	}
	defer func(began time.Time) { m.observeSetup(ctx, address, began, err) }(time.Now())
	conn, err := m.cfg.Dial(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("dial peer %s: %w", address, err)
	}
	// Closing the connection unblocks a pending read. A deadline would also work, but would have to be cleared
	// afterwards.
	plain := conn
	stop := context.AfterFunc(ctx, func() { _ = plain.Close() })
	conn, err = m.dialTLS(ctx, conn, address, req.listed)
	if err == nil {
		err = m.handshake(conn, req, address)
	}
	if !stop() {
		err = cmp.Or(ctx.Err(), err)
	}
	if err != nil {
		_ = conn.Close()
		if _, refused := errors.AsType[*RefusedError](err); refused {
			return nil, err
		}
		return nil, fmt.Errorf("connect to peer %s: %w", address, err)
	}
	return conn, nil
}

// handshake sends the request and validates the response, because the server at the address may not be the
// intended node.
func (m *Mux) handshake(conn net.Conn, req handshakeRequest, address string) error {
	if _, err := conn.Write(req.encode()); err != nil {
		return err
	}
	resp, err := readResponse(conn)
	switch {
	case closedByPeer(err):
		return fmt.Errorf("the remote end closed the connection: it requires TLS, has too many connections, or is %w", ErrNotPeer)
	case err != nil:
		return explainAlert(err)
	case resp.Code != accepted:
		return &RefusedError{Address: address, Text: resp.Text, code: resp.Code}
	case req.Target != "" && resp.Node != req.Target:
		return fmt.Errorf("%w: reached %s, expected %s", ErrWrongNode, resp.Node, req.Target)
	case req.Cluster != "" && resp.Cluster != req.Cluster:
		return fmt.Errorf("%w: reached a node in cluster %s, expected %s", ErrWrongCluster, resp.Cluster, req.Cluster)
	case req.Target == "":
		return nil // the other node's identity is unverified, so ignore the last seen index that it sent
	}
	if code, _ := m.checkLastSeen(resp.LastSeen, resp.Node, address); code == refusedOldCopy {
		return m.Err()
	}
	return nil
}

// acceptHandshake reads the request on an inbound connection and responds to it. It does not respond to input
// that lacks the magic string, because the sender would not understand the response.
func (m *Mux) acceptHandshake(conn net.Conn, cert *peerCert) (handshakeRequest, error) {
	req, err := readRequest(conn)
	if err != nil {
		return req, err
	}
	code, text := m.checkRequest(req, cert)
	m.logRejection(code, text, req, conn.RemoteAddr())
	resp := handshakeResponse{Code: code, Cluster: m.cfg.Identity.ClusterID(), Node: m.cfg.Identity.NodeID(), Text: text,
		LastSeen: m.cfg.Identity.LastSeen(req.Node)}
	if _, err := conn.Write(resp.encode()); err != nil {
		return req, err
	}
	if req.Version != version {
		certs.Linger(conn) // the request was not fully read, so closing immediately could discard the response
	}
	if code != accepted {
		return req, errors.New(text)
	}
	return req, nil
}

// checkRequest decides whether to accept a connection, and returns the reason if not.
func (m *Mux) checkRequest(req handshakeRequest, cert *peerCert) (responseCode, string) {
	code, text := cert.checkAddress(req)
	if code == accepted {
		code, text = m.checkCluster(req)
	}
	if code == refusedWrongNode && req.Cluster != m.cfg.Identity.ClusterID() {
		m.recordClaim(Claim{Cluster: req.Cluster, Address: req.Address, Member: req.Target})
	}
	if code != accepted || req.Purpose == purposeInfo {
		return code, text
	}
	if code, text = m.checkMember(cert, req); code != accepted {
		return code, text
	}
	return m.checkLastSeen(req.LastSeen, req.Node, req.Address)
}

// checkCluster accepts requests that are addressed to this node and come from its own cluster. If this node has
// no cluster yet, it adopts the sender's cluster id, and persists that id before responding (invariant 4).
func (m *Mux) checkCluster(req handshakeRequest) (responseCode, string) {
	self, cluster := m.cfg.Identity.NodeID(), m.cfg.Identity.ClusterID()
	switch {
	case req.Version != version:
		return refusedVersion, versionMismatch(m.cfg.Address, req.Version)
	case req.Purpose < purposeRaft || req.Purpose > purposeCalls:
		return refusedPurpose, fmt.Sprintf("unknown purpose %d", req.Purpose)
	case req.Node == self && req.Purpose == purposeInfo && (req.Cluster == "" || req.Cluster == cluster):
		return accepted, "" // the sender uses NodeInfo.ProcessID to tell whether it reached itself or a copy
	case req.Node == self:
		return refusedSameNode, "this is the same node: --join lists it with a second address, or its data directory was copied"
	case req.Target != "" && req.Target != self:
		return refusedWrongNode, fmt.Sprintf("this is node %s, not %s; the expected node has moved, or its data directory was replaced", self, req.Target)
	case req.Cluster == cluster && cluster != "":
		return accepted, ""
	case req.Cluster != "" && cluster != "":
		return refusedWrongCluster, fmt.Sprintf("this node belongs to cluster %s, not %s", cluster, req.Cluster)
	case req.Cluster == "" && req.Purpose != purposeInfo:
		return refusedNoCluster, "a node that has not joined a cluster may only request node info"
	case req.Cluster == "":
		return accepted, ""
	case !slices.Contains(m.cfg.Join, req.Address):
		return refusedNotInJoin, fmt.Sprintf("this node has not joined a cluster yet, and its --join does not list %s", req.Address)
	}
	if err := m.cfg.Identity.Adopt(req.Cluster); err != nil {
		m.cfg.Logger.Error("cannot adopt the cluster id", "cluster", req.Cluster, "err", err)
		return refusedInternal, "this node cannot store the cluster id"
	}
	m.cfg.Logger.Info("adopted the cluster id", "cluster", req.Cluster, "from", req.Address)
	return accepted, ""
}

// versionMismatch describes a protocol version mismatch. The message is both sent to the dialing node and
// logged by this one.
func versionMismatch(address string, other uint8) string {
	where := "on the dialing node"
	if other > version {
		where = "at " + address
	}
	return fmt.Sprintf("%s speaks version %d of the peer protocol, but the dialing node speaks version %d: start a newer coordd %s",
		address, version, other, where)
}

// logRejection reports a rejected connection to MuxConfig.OnRefused. It also logs rejections that need
// an operator's attention. Each kind of rejection is logged at most once per rejectionLogInterval.
func (m *Mux) logRejection(code responseCode, text string, req handshakeRequest, from net.Addr) {
	if code != accepted {
		m.cfg.OnRefused(from.String(), req.Node, text)
	}
	switch code {
	case accepted, refusedPurpose, refusedNoCluster, refusedInternal, refusedStarting:
		return
	default:
	}
	m.mu.Lock()
	now := time.Now()
	recent := now.Sub(m.rejectionLogged[code]) < rejectionLogInterval
	if !recent {
		m.rejectionLogged[code] = now
	}
	m.mu.Unlock()
	if !recent {
		m.cfg.Logger.Warn("peer refused", "why", text, "peer", req.Address, "node", req.Node, "from", from)
	}
}
