package data

import "coordd.dev/client"

// A rawCodec leaves the bytes as they are, but has the name of the codec that encoded them.
type rawCodec struct {
	client.Codec
	name string
}

func (n rawCodec) Name() string { return n.name }

// newRawCodec returns a rawCodec with a name.
func newRawCodec(name string) client.Codec { return rawCodec{client.Raw(), name} }

const codecHelp = "`name` of the codec that the values use, such as json (the Go client's default); coordctl passes the bytes through unchanged"
