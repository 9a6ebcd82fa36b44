package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"coordd.dev/raftstore"
)

// This file implements the wire format of the handshake. Version 1 is:
//
//	request:   "coordd" version purpose  cluster node target address  lastSeen
//	response:  "coordd" version code     cluster node text            lastSeen
//
// Version, purpose and code are one byte each. Each string has a one-byte length prefix. lastSeen is a
// big-endian uint64.
//
// A new version may change anything after "coordd" and the version byte. Those two fields are fixed, so that
// nodes of any two versions can report a version mismatch.
const (
	magic     = "coordd"
	version   = 1
	maxString = 255 // bytes, because the length is one byte
)

// A purpose specifies what a connection is used for. The values are sent on the wire, so never reorder them.
type purpose uint8

const (
	purposeRaft  purpose = iota + 1
	purposeInfo          // the response is a NodeInfo
	purposeCalls         // gRPC calls forwarded by another node
)

// A handshakeRequest is the first message on a connection. The dialing node sends it.
type handshakeRequest struct {
	Version  uint8
	Purpose  purpose
	Cluster  string // the dialing node's cluster id; empty if it has none yet
	Node     string // id of the dialing node
	Target   string // id of the intended recipient; empty for any node
	Address  string // peer address of the dialing node
	LastSeen uint64 // last seen index of the target; 0 if it is not known

	// listed is the target's address in the configuration, if the request may go to another address. With TLS,
	// the target's certificate must be valid for both. It is not sent.
	listed string
}

// A handshakeResponse is the accepting node's response to a handshakeRequest.
type handshakeResponse struct {
	Version  uint8
	Code     responseCode
	Cluster  string
	Node     string
	Text     string // why the connection was rejected
	LastSeen uint64 // last seen index of the dialing node
}

// A responseCode indicates whether a connection was accepted, and if not, why. The values are sent on the wire,
// so never reorder them.
type responseCode uint8

const (
	accepted responseCode = iota + 1
	refusedVersion
	refusedPurpose
	refusedWrongNode
	refusedSameNode
	refusedWrongCluster
	refusedNoCluster
	refusedNotInJoin
	refusedInternal
	refusedCertificate
	refusedNotMember
	refusedStarting
	refusedOldCopy
)

var (
	// ErrWrongCluster means that the two nodes belong to different clusters.
	ErrWrongCluster = errors.New("wrong cluster")

	// ErrWrongNode means that a different node responded at the address. The intended node has moved, or its
	// data directory was replaced.
	ErrWrongNode = errors.New("wrong node")

	// ErrNotMember means that the node is not in the configuration.
	ErrNotMember = errors.New("not a member of the cluster")

	// ErrOldCopy means that this node's data directory is an old copy, which is missing entries that the node
	// previously had.
	ErrOldCopy = errors.New("an old copy")

	// ErrCopy means that this node is not at its listed address, and that another process has its node id.
	ErrCopy = errors.New("a copy")

	// ErrNotPeer means that the server at the address does not speak this protocol.
	ErrNotPeer = errors.New("not a coordd peer port")

	errAdopted = errors.New("this node has adopted a cluster")
)

// A RefusedError means that another node rejected the connection.
type RefusedError struct {
	Address string // the address that was dialed
	Text    string // human-readable reason

	code responseCode
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("peer %s refused: %s", e.Address, e.Text)
}

// Unwrap returns ErrWrongCluster, ErrWrongNode or ErrNotMember if that is the reason.
func (e *RefusedError) Unwrap() error {
	switch e.code {
	case refusedWrongCluster:
		return ErrWrongCluster
	case refusedWrongNode:
		return ErrWrongNode
	case refusedNotMember:
		return ErrNotMember
	default:
		return nil
	}
}

func (r handshakeRequest) encode() []byte {
	b := append([]byte(magic), version, byte(r.Purpose))
	return binary.BigEndian.AppendUint64(appendStrings(b, r.Cluster, r.Node, r.Target, r.Address), r.LastSeen)
}

func (r handshakeResponse) encode() []byte {
	b := append([]byte(magic), version, byte(r.Code))
	return binary.BigEndian.AppendUint64(appendStrings(b, r.Cluster, r.Node, r.Text), r.LastSeen)
}

// readRequest reads a request. If the request has a different protocol version, it reads only the version and
// the purpose.
func readRequest(r io.Reader) (handshakeRequest, error) {
	v, p, err := readHeader(r)
	req := handshakeRequest{Version: v, Purpose: purpose(p)}
	if err != nil || v != version {
		return req, err
	}
	if err := readStrings(r, &req.Cluster, &req.Node, &req.Target, &req.Address); err != nil {
		return req, err
	}
	err = binary.Read(r, binary.BigEndian, &req.LastSeen)
	return req, err
}

func readResponse(r io.Reader) (handshakeResponse, error) {
	v, code, err := readHeader(r)
	resp := handshakeResponse{Version: v, Code: responseCode(code)}
	switch {
	case err != nil:
		return resp, err
	case v > version:
		return resp, fmt.Errorf("the peer speaks version %d of the peer protocol, but this node speaks version %d: %w", v, version, raftstore.ErrNewerFormat)
	case v < version:
		return resp, fmt.Errorf("the peer speaks version %d of the peer protocol, but this node speaks version %d: start a newer coordd on the remote node", v, version)
	}
	if err := readStrings(r, &resp.Cluster, &resp.Node, &resp.Text); err != nil {
		return resp, err
	}
	return resp, binary.Read(r, binary.BigEndian, &resp.LastSeen)
}

// readHeader reads the magic string, the version, and the purpose or code. If the magic string is wrong, it
// stops reading.
func readHeader(r io.Reader) (v, code uint8, err error) {
	var header [len(magic) + 2]byte
	if _, err := io.ReadFull(r, header[:len(magic)]); err != nil {
		return 0, 0, err
	}
	if string(header[:len(magic)]) != magic {
		return 0, 0, fmt.Errorf("%w: the received data began with %q", ErrNotPeer, header[:len(magic)])
	}
	if _, err := io.ReadFull(r, header[len(magic):]); err != nil {
		return 0, 0, err
	}
	return header[len(magic)], header[len(magic)+1], nil
}

// appendStrings appends length-prefixed strings to b, and truncates any that are too long. Only the text of a
// rejection can be too long, because ids and addresses have already been validated.
func appendStrings(b []byte, list ...string) []byte {
	for _, s := range list {
		s = s[:min(len(s), maxString)]
		b = append(append(b, byte(len(s))), s...)
	}
	return b
}

func readStrings(r io.Reader, list ...*string) error {
	var buf [1 + maxString]byte
	for _, s := range list {
		if _, err := io.ReadFull(r, buf[:1]); err != nil {
			return err
		}
		n := int(buf[0])
		if _, err := io.ReadFull(r, buf[1:1+n]); err != nil {
			return err
		}
		*s = string(buf[1 : 1+n])
	}
	return nil
}
