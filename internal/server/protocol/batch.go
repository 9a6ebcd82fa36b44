package protocol

import (
	"cmp"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// parseBatch converts a bulk send from a stream.
func parseBatch(in *coordv1.SendAll) *machine.Batch {
	return &machine.Batch{
		Channel: Clip(in.GetName(), core.MaxName), Capacity: in.GetCapacity(), Codec: Clip(in.GetCodec(), core.MaxCodec),
		Priority: in.GetPriority(), After: Nanos(in.GetDelay()), Elements: clipElements(in.GetElements()),
	}
}

// clipElements is like [Clip] but for the elements of a batch.
func clipElements(in [][]byte) []string {
	in = in[:min(len(in), core.MaxBatch+1)]
	out, room := make([]string, len(in)), core.MaxBatchBytes
	for i, e := range in {
		out[i] = clipBytes(e, room)
		room -= len(out[i])
	}
	return out
}

// ParseSendAll validates and converts a unary bulk send.
func ParseSendAll(action string, req *coordv1.SendAllRequest) (machine.Op, error) {
	arm, err := ParseChannelArm(action, req.GetName(), core.SideSend, req.Capacity, req.GetCodec())
	if err != nil {
		return machine.Op{}, err
	}
	if err := cmp.Or(ParseDelay(action, req.GetDelay(), &arm), checkElements(action, req.GetElements())); err != nil {
		return machine.Op{}, err
	}
	return machine.Op{Type: machine.OpSendAll, Batch: &machine.Batch{
		Channel: arm.On.Name, Capacity: arm.Limit, Codec: arm.Codec,
		Priority: req.GetPriority(), After: arm.After, Elements: clipElements(req.GetElements()),
	}}, nil
}

func checkElements(action string, elements [][]byte) error {
	if n := len(elements); n == 0 || n > core.MaxBatch {
		return apierror.Invalid(action, "the batch has "+countText(n, core.MaxBatch)+" elements", fmt.Sprintf("send 1 to %d elements per call", core.MaxBatch))
	}
	size := 0
	for i, e := range elements {
		if len(e) > core.MaxElement {
			return CheckSize(action, fmt.Sprintf("elements[%d]", i), len(e), core.MaxElement)
		}
		size += len(e)
	}
	return CheckSize(action, "the batch", size, core.MaxBatchBytes)
}
