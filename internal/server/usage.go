package server

import (
	"context"
	"net/netip"
	"slices"

	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/usage"
)

// usageService implements coordv1.UsageServiceServer. Usage reports are in this file, bulk cleanups in cleanup.go, and
// the methods for single jobs and dead letters in jobs.go.
type usageService struct {
	coordv1.UnimplementedUsageServiceServer
	*Server

	// Each of these semaphores allows one large scan of the state at a time. Administrators have their own semaphore,
	// so that they never wait for other clients' scans.
	teamScans, adminScans chan struct{}
}

// scan calls read while holding the caller's scan semaphore, either teamScans or adminScans.
func (s *usageService) scan(ctx context.Context, read func()) error {
	scans := s.teamScans
	if s.admission.SeesAllClients(ctx) {
		scans = s.adminScans
	}
	select {
	case scans <- struct{}{}:
		defer func() { <-scans }()
		read()
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

// parseClient returns the client specified in a request, or quota.Nobody if there is none.
func parseClient(action, principal, host string) (quota.Client, error) {
	switch {
	case principal != "" && host != "":
		return "", apierror.Invalid(action, "principal and host are both set", "set only one of them")
	case principal != "":
		return quota.Principal(protocol.Clip(principal, core.MaxName)), nil
	case host == "":
		return quota.Nobody, nil
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return "", apierror.Invalid(action, "the host is not an IP address", "use an address from coordctl usage")
	}
	return quota.Host(ip.Unmap().String()), nil
}

// GetUsage implements coordv1.UsageServiceServer.
func (s *usageService) GetUsage(ctx context.Context, req *coordv1.GetUsageRequest) (*coordv1.GetUsageResponse, error) {
	named, err := parseClient("get usage", req.GetPrincipal(), req.GetHost())
	if err != nil {
		return nil, err
	}
	view := s.cfg.Replica.View(false)
	ledger, seesAll := view.Ledger(), s.admission.SeesAllClients(ctx)
	own, shown := quota.Principal(admission.PrincipalOf(ctx)), named
	if !seesAll { // package admission has already rejected requests about other clients
		shown = own
	}
	clients := []quota.Client{shown}
	if shown == quota.Nobody {
		clients = ledger.Clients()
	}
	out := usage.Report(ledger, clients, seesAll)
	usage.AddCapacity(out, s.cfg.Capacity, s.admission.Reader(admission.CallerOf(ctx)))
	if engine := s.cfg.Log.Engine(); engine.Name() == "etcd" { // skip Raft, whose Stats method lists the data directory
		if warning := engine.Stats().EtcdWarning; warning != "" {
			out.Warnings = slices.Insert(out.Warnings, 0, warning)
		}
	}
	out.Warnings = append(out.Warnings, s.admission.NodeWarnings(shown)...)
	out.Warnings = out.Warnings[:min(len(out.Warnings), usage.MaxWarnings)]
	if !req.GetByPrefix() {
		return out, nil
	}
	prefix := protocol.Clip(req.GetPrefix(), core.MaxName)
	readable := s.admission.ReadableKinds(ctx, prefix)
	return out, s.scan(ctx, func() {
		usage.AddPrefixes(out, view, prefix, func(c quota.Charge) bool {
			return (named == quota.Nobody || c.Client == named) && (c.Client == own || slices.Contains(readable, c.On.Kind))
		})
	})
}
