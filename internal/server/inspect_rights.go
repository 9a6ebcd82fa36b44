package server

import (
	"cmp"
	"context"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/rights"
)

// CheckRight implements coordv1.InspectServiceServer.
func (i *inspect) CheckRight(ctx context.Context, req *coordv1.CheckRightRequest) (*coordv1.CheckRightResponse, error) {
	verb, on, err := rights.ParseRight(req.GetVerb(), req.GetResource())
	if err != nil {
		return nil, apierror.Wrap(coordv1.Reason_REASON_INVALID, "CheckRight", err)
	}
	if len(req.GetPrincipal()) > core.MaxName {
		return nil, apierror.Invalid("CheckRight", fmt.Sprintf("principal has more than %d bytes", core.MaxName), "specify a name from the credentials file")
	}
	principal := cmp.Or(req.GetPrincipal(), admission.PrincipalOf(ctx))
	d := rights.Decision{Allowed: true, Reason: "the cluster has no credentials file, so access is unrestricted"}
	if i.cfg.Rights != nil {
		d = i.cfg.Rights.Explain(principal, verb, on)
	}
	if req.GetPrincipal() == "" {
		d = d.ForWorkload(admission.WorkloadOf(ctx))
	}
	return &coordv1.CheckRightResponse{Allowed: d.Allowed, Principal: principal, Reason: d.Reason, Rule: d.Rule, Line: int32(d.Line)}, nil
}
