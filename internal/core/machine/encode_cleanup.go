package machine

import (
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// appendCleanup implements AppendCommand for the commands in quotas.go and cleanup.go.
func appendCleanup(b []byte, c Command) []byte {
	switch c := c.(type) {
	case *SetQuota:
		return c.Quota.Append(c.Client.Append(append(b, tagSetQuota)))
	case *DeleteObjects:
		return wire.AppendString(c.From.Append(append(b, tagDeleteObjects)), c.Prefix)
	case *RevokeSessions:
		b = c.Client.Append(append(b, tagRevokeSessions))
		return wire.AppendBool(wire.AppendUint(wire.AppendUint(b, c.From), c.Last), c.Now)
	case *Purge:
		return appendPurge(b, c)
	case *DeleteListed:
		b = wire.AppendUint(append(b, tagDeleteListed), uint64(len(c.Objects)))
		for _, o := range c.Objects {
			b = wire.AppendString(o.On.Append(b), o.Fingerprint)
		}
		return b
	case *RedriveLetter:
		return appendElementID(wire.AppendString(append(b, tagRedriveLetter), c.Name), c.ID)
	case *RemoveJob:
		return appendElementID(wire.AppendString(append(b, tagRemoveJob), c.Name), c.ID)
	case *SetChannelLimit:
		return wire.AppendInt(append(b, tagSetChannelLimit), c.Size)
	}
	panic("machine: unknown command")
}

func decodeCleanup(tag byte, d *wire.Decoder) Command {
	switch tag {
	case tagSetQuota:
		return &SetQuota{quota.Client(d.String()), quota.DecodeQuota(d)}
	case tagDeleteObjects:
		return &DeleteObjects{core.DecodeObject(d), d.String()}
	case tagRevokeSessions:
		return &RevokeSessions{quota.Client(d.String()), core.SessionID(d.Uint(maxUint)), core.SessionID(d.Uint(maxUint)), d.Bool()}
	case tagPurge:
		return &Purge{d.String(), decodeElementID(d), d.Bool(), nil}
	case tagPurgeKeeping:
		return &Purge{d.String(), decodeElementID(d), d.Bool(), decodeKeep(d)}
	case tagDeleteListed:
		c := new(DeleteListed)
		for n := d.Len(); n > 0 && !d.Failed(); n-- {
			c.Objects = append(c.Objects, ListedObject{core.DecodeObject(d), d.String()})
		}
		return c
	case tagRedriveLetter:
		return &RedriveLetter{d.String(), decodeElementID(d)}
	case tagRemoveJob:
		return &RemoveJob{d.String(), decodeElementID(d)}
	case tagSetChannelLimit:
		return &SetChannelLimit{d.Int()}
	}
	d.Fail("unknown command")
	return nil
}

func appendPurge(b []byte, c *Purge) []byte {
	tag := len(b)
	b = wire.AppendBool(appendElementID(wire.AppendString(append(b, tagPurge), c.Name), c.Last), c.OnlyDelayed)
	if len(c.Keep) == 0 {
		return b
	}
	b[tag] = tagPurgeKeeping
	b = wire.AppendUint(b, uint64(len(c.Keep)))
	last := uint64(0)
	for _, number := range c.Keep {
		b, last = wire.AppendUint(b, number-last), number
	}
	return b
}

func decodeKeep(d *wire.Decoder) (keep []uint64) {
	last := uint64(0)
	for n := d.Len(); n > 0 && !d.Failed(); n-- {
		last += d.Uint(maxUint - last)
		keep = append(keep, last)
	}
	if keep == nil {
		d.Fail("a purge keeps nothing")
	}
	return keep
}

func appendElementID(b []byte, id channel.ElementID) []byte {
	return wire.AppendUint(wire.AppendUint(b, id.Channel), id.Send)
}

func decodeElementID(d *wire.Decoder) channel.ElementID {
	return channel.ElementID{Channel: d.Uint(maxUint), Send: d.Uint(maxUint)}
}
