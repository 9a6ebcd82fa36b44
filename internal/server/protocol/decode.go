package protocol

import (
	"errors"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

var errInvalidText = errors.New("a string field contains invalid UTF-8")

// DecodeFrame decodes a frame of a multiplexed stream. It is like [ClipLists] followed by [proto.Unmarshal], but about
// four times as fast.
//
// The generated decoder does not validate strings. An invalid one must not reach the state, because no response that
// includes it could be encoded or decoded.
func DecodeFrame(b []byte, frame *coordv1.AttachRequest) error {
	b, err := ClipLists(b, frame)
	if err != nil {
		return err
	}
	if err := frame.UnmarshalVT(b); err != nil {
		return err
	}
	if attach := frame.GetAttach(); attach != nil && !isEncodable(attach) {
		return errInvalidText
	}
	for _, op := range frame.GetOps().GetOps() {
		if !hasValidText(op) {
			return errInvalidText
		}
	}
	return nil
}

// hasValidText checks the strings of the most frequent ops directly, and leaves the others to the protobuf library.
func hasValidText(op *coordv1.Op) bool {
	switch body := op.GetOp().(type) {
	case *coordv1.Op_End, *coordv1.Op_Acknowledge:
		return true
	case *coordv1.Op_Wait:
		w := body.Wait
		valid := utf8.ValidString(w.GetNote()) && utf8.ValidString(w.GetSite()) && utf8.ValidString(w.GetGroup())
		for _, a := range w.GetArms() {
			valid = valid && utf8.ValidString(a.GetName()) && utf8.ValidString(a.GetValue()) && utf8.ValidString(a.GetCodec())
		}
		for _, h := range w.GetLineage() {
			valid = valid && utf8.ValidString(h.GetSite())
		}
		return valid
	}
	return isEncodable(op)
}

func isEncodable(m proto.Message) bool {
	_, err := proto.Marshal(m)
	return err == nil
}
