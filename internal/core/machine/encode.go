package machine

import (
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// The first byte of an encoded command is its tag. The values appear in the log and must never be
// reordered.
const (
	tagBootstrap = iota + 1
	tagRenew
	tagAttach
	tagFrame
	tagRevoke
	tagSessions
	tagOpen
	tagCall
	tagDescribe
	tagList
	tagRead
	tagRestoreBegin
	tagRestorePiece
	tagRestoreFinish
	tagRestoreAbort
	tagUpgrade
	tagCheckpoint
	tagHashReport
	tagSkipRestoreWait
	tagWallTime
	tagEndPlaces
	tagRevokeHold
	tagSetQuota
	tagDeleteObjects
	tagRevokeSessions
	tagPurge
	tagRedriveLetter
	tagDeleteListed
	tagPurgeKeeping
	tagSetChannelLimit
	tagRemoveJob
)

// flagClient is set in the tag of an Attach or Open if an encoded client follows the tag.
const flagClient = 1 << 7

func appendTag(b []byte, tag byte, c quota.Client) []byte {
	if c == quota.Nobody {
		return append(b, tag)
	}
	return c.Append(append(b, tag|flagClient))
}

func decodeClient(tag byte, d *wire.Decoder) quota.Client {
	if tag&flagClient == 0 {
		return quota.Nobody
	}
	return quota.Client(d.Text())
}

const maxUint = 1<<64 - 1

// AppendCommand appends the encoding of a command.
func AppendCommand(b []byte, c Command) []byte {
	switch c := c.(type) {
	case *Bootstrap:
		b = append(b, tagBootstrap)
		b = wire.AppendString(b, c.Cluster)
		return wire.AppendUint(b, c.Floor)
	case *Renew:
		return appendSessions(append(b, tagRenew), c.Sessions)
	case *EndPlaces:
		return appendSessions(append(b, tagEndPlaces), c.Sessions)
	case *Attach:
		return appendAttach(appendTag(b, tagAttach, c.Client), c)
	case *Frame:
		b = append(b, tagFrame)
		b = wire.AppendUint(b, c.Session)
		b = wire.AppendUint(b, c.Epoch)
		b = appendRanges(b, c.Acked)
		b = wire.AppendUint(b, uint64(len(c.Ops)))
		for i := range c.Ops {
			b = appendOp(b, &c.Ops[i])
		}
		return b
	case *Revoke:
		b = append(b, tagRevoke)
		return wire.AppendBool(wire.AppendUint(b, c.Session), c.Now)
	case *RevokeHold:
		return wire.AppendBool(c.On.Append(c.Hold.Append(append(b, tagRevokeHold))), c.Now)
	case *Sessions:
		return append(b, tagSessions)
	case *Open:
		b = appendTag(b, tagOpen, c.Client)
		b = append(b, c.Secret[:]...)
		return wire.AppendString(wire.AppendInt(b, c.TTL), c.Metadata)
	case *Call:
		b = append(b, tagCall)
		b = wire.AppendUint(b, c.Session)
		b = append(b, c.Secret[:]...)
		b = wire.AppendString(wire.AppendString(b, c.Request), c.Target)
		return appendOp(b, &c.Op)
	case *Describe:
		return c.On.Append(append(b, tagDescribe))
	case *List:
		b = wire.AppendUint(append(b, tagList), c.Kind)
		b = c.After.Append(wire.AppendString(b, c.Prefix))
		return wire.AppendInt(b, c.Max)
	case *Read:
		return appendTable(c.On.Append(append(b, tagRead)), &c.Op)
	case *RestoreBegin:
		return wire.AppendString(append(b, tagRestoreBegin), c.ID)
	case *RestorePiece:
		b = wire.AppendUint(wire.AppendString(append(b, tagRestorePiece), c.ID), c.N)
		return wire.AppendString(b, c.Data)
	case *RestoreFinish:
		b = wire.AppendInt(wire.AppendString(append(b, tagRestoreFinish), c.ID), c.Size)
		return wire.AppendInt(wire.AppendInt(wire.AppendUint(b, c.Sum), c.Now), c.TakenAt)
	case *RestoreAbort:
		return wire.AppendString(append(b, tagRestoreAbort), c.ID)
	case *Upgrade:
		return wire.AppendUint(append(b, tagUpgrade), c.Version)
	case *Checkpoint:
		return append(b, tagCheckpoint)
	case *HashReport:
		return appendHashReport(append(b, tagHashReport), c)
	case *SkipRestoreWait:
		return append(b, tagSkipRestoreWait)
	case *WallTime:
		return wire.AppendInt(append(b, tagWallTime), c.Now)
	}
	return appendCleanup(b, c)
}

func appendSessions(b []byte, sessions []core.SessionID) []byte {
	b = wire.AppendUint(b, uint64(len(sessions)))
	for _, s := range sessions {
		b = wire.AppendUint(b, s)
	}
	return b
}

func appendAttach(b []byte, c *Attach) []byte {
	b = wire.AppendUint(b, c.Session)
	b = append(b, c.Secret[:]...)
	b = wire.AppendUint(b, c.Instance)
	b = wire.AppendUint(b, c.Epoch)
	b = appendRanges(b, c.Wanted)
	b = wire.AppendInt(b, c.TTL)
	b = wire.AppendString(b, c.Metadata)
	b = wire.AppendUint(b, c.Replaces)
	return append(b, c.ReplacesSecret[:]...)
}

func appendRanges(b []byte, ranges []Range) []byte {
	b = wire.AppendUint(b, uint64(len(ranges)))
	for _, r := range ranges {
		b = wire.AppendUint(wire.AppendUint(b, r.First), r.Last)
	}
	return b
}

func appendHashReport(b []byte, c *HashReport) []byte {
	b = wire.AppendUint(wire.AppendUint(b, c.Index), uint64(len(c.Hashes)))
	for _, n := range c.Hashes {
		b = wire.AppendUint(wire.AppendString(b, n.Node), n.Hash)
	}
	return b
}

// A CommandDecoder decodes commands, one entry at a time. It reuses the memory for frames, which
// make up almost all commands in a busy cluster.
type CommandDecoder struct {
	frames []Frame
	ops    []Op
}

// Decode decodes a command. An error means that the command is corrupt or unknown to this version,
// in which case the node must stop without applying the entry. The result shares no memory with b,
// and is valid until Reset.
func (r *CommandDecoder) Decode(b []byte) (Command, error) {
	if len(b) == 0 {
		return nil, fmt.Errorf("decode command: %w: empty", wire.ErrCorrupt)
	}
	d := wire.NewDecoder(b[1:])
	var c Command
	if b[0] == tagFrame {
		c = r.decodeFrame(d)
	} else {
		c = decodeCommand(b[0], d)
	}
	if err := d.Close(); err != nil {
		return nil, fmt.Errorf("decode command of type %d: %w", b[0], err)
	}
	return c, nil
}

// Reset prepares the decoder for the next entry.
func (r *CommandDecoder) Reset() {
	r.frames, r.ops = reuse(r.frames), reuse(r.ops)
}

// DecodeCommand decodes a single command. The caller may retain the result.
func DecodeCommand(b []byte) (Command, error) { return new(CommandDecoder).Decode(b) }

// decodeFrame decodes a frame into the decoder's slices. If a slice has to grow, earlier frames
// remain valid because they still point to the old array.
func (r *CommandDecoder) decodeFrame(d *wire.Decoder) *Frame {
	r.frames = append(r.frames, Frame{
		Session: core.SessionID(d.Uint(maxUint)),
		Epoch:   d.Uint(maxUint),
		Acked:   decodeRanges(d),
	})
	n, first := d.Len(), len(r.ops)
	for i := 0; i < n && !d.Failed(); i++ {
		r.ops = append(r.ops, Op{})
		decodeOp(d, &r.ops[first+i])
	}
	c := &r.frames[len(r.frames)-1]
	c.Ops = r.ops[first:len(r.ops):len(r.ops)]
	return c
}

func decodeCommand(tag byte, d *wire.Decoder) Command {
	switch tag {
	case tagBootstrap:
		return &Bootstrap{Cluster: d.String(), Floor: core.Token(d.Uint(maxUint))}
	case tagRenew:
		return &Renew{Sessions: decodeSessions(d)}
	case tagEndPlaces:
		return &EndPlaces{Sessions: decodeSessions(d)}
	case tagAttach, tagAttach | flagClient:
		return decodeAttach(tag, d)
	case tagRevoke:
		return &Revoke{Session: core.SessionID(d.Uint(maxUint)), Now: d.Bool()}
	case tagRevokeHold:
		return &RevokeHold{Hold: core.DecodeID(d), On: core.DecodeObject(d), Now: d.Bool()}
	case tagSessions:
		return &Sessions{}
	case tagOpen, tagOpen | flagClient:
		c := &Open{Client: decodeClient(tag, d)}
		d.Fill(c.Secret[:])
		c.TTL, c.Metadata = d.Int(), d.String()
		return c
	case tagCall:
		c := &Call{Session: core.SessionID(d.Uint(maxUint))}
		d.Fill(c.Secret[:])
		c.Request, c.Target = d.String(), d.String()
		decodeOp(d, &c.Op)
		return c
	case tagDescribe:
		return &Describe{On: core.DecodeObject(d)}
	case tagList:
		return &List{
			Kind: core.Kind(d.Uint(255)), Prefix: d.String(), After: core.DecodeObject(d), Max: d.Int(),
		}
	case tagRead:
		return &Read{On: core.DecodeObject(d), Op: *decodeTable(d)}
	case tagRestoreBegin:
		return &RestoreBegin{ID: d.String()}
	case tagRestorePiece:
		return &RestorePiece{ID: d.String(), N: d.Uint(maxUint), Data: d.String()}
	case tagRestoreFinish:
		return &RestoreFinish{ID: d.String(), Size: d.Int(), Sum: d.Uint(maxUint), Now: d.Int(), TakenAt: d.Int()}
	case tagRestoreAbort:
		return &RestoreAbort{ID: d.String()}
	case tagUpgrade:
		return decodeUpgrade(d)
	case tagCheckpoint:
		return &Checkpoint{}
	case tagHashReport:
		return decodeHashReport(d)
	case tagSkipRestoreWait:
		return &SkipRestoreWait{}
	case tagWallTime:
		return &WallTime{Now: d.Int()}
	}
	return decodeCleanup(tag, d)
}

func decodeSessions(d *wire.Decoder) []core.SessionID {
	sessions := make([]core.SessionID, d.Len())
	for i := range sessions {
		sessions[i] = core.SessionID(d.Uint(maxUint))
	}
	return sessions
}

func decodeAttach(tag byte, d *wire.Decoder) *Attach {
	c := &Attach{Client: decodeClient(tag, d), Session: core.SessionID(d.Uint(maxUint))}
	d.Fill(c.Secret[:])
	c.Instance = d.Uint(maxUint)
	c.Epoch = d.Uint(maxUint)
	c.Wanted = decodeRanges(d)
	c.TTL = d.Int()
	c.Metadata = d.String()
	c.Replaces = core.SessionID(d.Uint(maxUint))
	d.Fill(c.ReplacesSecret[:])
	return c
}

func decodeRanges(d *wire.Decoder) []Range {
	n := d.Len()
	if n == 0 {
		return nil
	}
	ranges := make([]Range, 0, min(n, 1024))
	for i := 0; i < n && !d.Failed(); i++ {
		ranges = append(ranges, Range{core.Seq(d.Uint(maxUint)), core.Seq(d.Uint(maxUint))})
	}
	return ranges
}

func decodeHashReport(d *wire.Decoder) *HashReport {
	c := &HashReport{Index: d.Uint(maxUint)}
	n := d.Len()
	if n > MaxHashes {
		d.Fail("too many hashes")
	}
	for i := 0; i < n && !d.Failed(); i++ {
		c.Hashes = append(c.Hashes, NodeHash{Node: d.String(), Hash: d.Uint(maxUint)})
	}
	return c
}

// decodeUpgrade decodes an Upgrade command. If this build does not support the new version, decoding
// fails, which stops the node.
func decodeUpgrade(d *wire.Decoder) *Upgrade {
	c := &Upgrade{Version: d.Uint(maxUint)}
	if c.Version > Version && !d.Failed() {
		d.Fail(fmt.Sprintf("the cluster uses version %d of the machine, this coordd knows %d: start a newer coordd here",
			c.Version, Version))
	}
	return c
}
