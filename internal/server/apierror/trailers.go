package apierror

import (
	"encoding/base64"
	"maps"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"

	coordv1 "coordd.dev/api/coord/v1"
)

// Errors are sent in HTTP/2 trailers. Java clients accept at most 8 KiB of trailers, and C++, Python
// and Ruby clients may have the same limit. If the trailers are larger, these clients report
// INTERNAL or a stream reset instead of the error.
const (
	maxErrorBytes   = 6 << 10 // encoded message plus details; leaves room for trailers from gRPC and proxies
	maxMessageBytes = 1 << 10 // the encoded message alone; the details contain a second copy
	maxPartBytes    = 512     // applies separately to an ErrorInfo's action and its hint
	maxNodesBytes   = 1 << 10 // address list in an ErrorInfo
	slotRangeBytes  = 8       // size of a typical encoded SlotRange
)

// trailerSize returns an upper bound on the size of an error's message and details in trailers.
func trailerSize(st *status.Status) int {
	return len(url.PathEscape(st.Message())) + base64.RawStdEncoding.EncodedLen(proto.Size(st.Proto()))
}

// encodedLen returns the length of a message after percent-encoding for a trailer. The encoding expands
// each non-ASCII or control byte to three bytes.
func encodedLen(message string) int {
	n := len(message)
	for i := range len(message) {
		if c := message[i]; c < ' ' || c > '~' || c == '%' {
			n += 2
		}
	}
	return n
}

// shortMessage shortens a message that is too long for a trailer. It removes the middle, because the
// end tells the user what to do next.
func shortMessage(message string) string {
	if encodedLen(message) <= maxMessageBytes {
		return message
	}
	half := min(len(message), maxMessageBytes) / 2
	for head, tail := message[:half], message[len(message)-half:]; ; {
		if encodedLen(head) > maxMessageBytes/2 {
			head = head[:len(head)-1]
		} else if encodedLen(tail) > maxMessageBytes/2-len(" ... ") {
			tail = tail[1:]
		} else {
			return strings.ToValidUTF8(head, "") + " ... " + strings.ToValidUTF8(tail, "")
		}
	}
}

// withDetails attaches details to an error, shrinking them if necessary to fit in the trailers. It
// first shortens long strings. It then omits waiters, holders, and parts of a deadlock cycle. Clients
// can call DescribeObject for the full information.
func withDetails(st *status.Status, details []protoadapt.MessageV1) *status.Status {
	for texts := 256; ; texts /= 2 {
		detailed, err := st.WithDetails(details...)
		switch {
		case err != nil:
			return st
		case trailerSize(detailed) <= maxErrorBytes:
			return detailed
		case texts >= 32:
			for _, d := range details {
				shortenTexts(d, texts)
			}
		case len(details) == 1:
			details[0].(*errdetails.ErrorInfo).Metadata = nil // the reason alone always fits
		default:
			var dropped bool
			if details, dropped = dropOne(details); !dropped {
				details = details[:1] // only the ErrorInfo
			}
		}
	}
}

// shortenTexts truncates each client-supplied string to limit bytes, and omits slot lists that
// exceed the limit.
func shortenTexts(detail any, limit int) {
	switch d := detail.(type) {
	case *coordv1.Description:
		for _, p := range slices.Concat(d.GetHolders(), d.GetWaiters()) {
			p.Note, p.Value = Shorten(p.GetNote(), limit), Shorten(p.GetValue(), limit)
			p.Group = Shorten(p.GetGroup(), limit)
			shortenWho(p.GetWho(), limit)
			if len(p.GetSlots())*slotRangeBytes > limit {
				p.Slots = nil // a partial list would be mistaken for a complete one
			}
		}
	case *coordv1.CycleWait:
		d.Note = Shorten(d.GetNote(), limit)
		shortenWho(d.GetWho(), limit)
		d.Holds = d.GetHolds()[:min(len(d.GetHolds()), 1)] // keep the first hold, which the previous waiter in the cycle wants
	case *errdetails.ErrorInfo:
		if nodes := d.GetMetadata()[metaNodes]; len(nodes) > maxNodesBytes {
			d.Metadata[metaNodes] = nodes[:max(0, strings.LastIndexByte(nodes[:maxNodesBytes], ','))]
		}
	}
}

// shortenWho shortens a client description. It always keeps the host and pid, and keeps other
// metadata up to limit bytes in total.
func shortenWho(who *coordv1.Who, limit int) {
	if who == nil {
		return
	}
	who.Name, who.Principal = Shorten(who.GetName(), limit), Shorten(who.GetPrincipal(), limit)
	left := limit
	for _, key := range slices.Sorted(maps.Keys(who.GetMetadata())) {
		value := who.GetMetadata()[key]
		switch {
		case key == "host" || key == "pid":
			who.Metadata[key] = Shorten(value, limit)
		case len(key)+len(value) > left:
			delete(who.GetMetadata(), key)
		default:
			left -= len(key) + len(value)
		}
	}
}

// Shorten truncates text to at most limit bytes. A truncated text ends with "...".
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-3], "") + "..."
}

// dropOne removes the last waiter or holder from the details, or one wait from a deadlock cycle. It
// always keeps a cycle's first and last wait. It returns false if there is nothing left to remove.
func dropOne(details []protoadapt.MessageV1) ([]protoadapt.MessageV1, bool) {
	var cycle []int
	for i, detail := range details {
		switch d := detail.(type) {
		case *coordv1.Description:
			switch {
			case len(d.GetWaiters()) > 0:
				d.Waiters = d.GetWaiters()[:len(d.GetWaiters())-1]
				return details, true
			case len(d.GetHolders()) > 1:
				d.Holders, d.MoreHolders = d.GetHolders()[:len(d.GetHolders())-1], true
				return details, true
			}
		case *coordv1.CycleWait:
			cycle = append(cycle, i)
		}
	}
	if len(cycle) < 3 {
		return details, false
	}
	last := cycle[len(cycle)-2]
	before, gone := details[cycle[len(cycle)-3]].(*coordv1.CycleWait), details[last].(*coordv1.CycleWait)
	before.Skipped += gone.GetSkipped() + 1
	return slices.Delete(details, last, last+1), true
}
