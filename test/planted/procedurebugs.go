package main

// procedureBugs show only while an operator forms or changes a cluster.
func procedureBugs() []bug {
	const routing, catcher = "internal/server/routing.go", clusterSimulation + " "
	return []bug{
		{"procedure-open-leader", "a follower with a credentials file leaves authorization to a leader without one", catcher + "enable-rights", []edit{
			{routing, "s.admission.PermitForwarding(ctx, info.FullMethod, rule, req)", "error(nil)"},
			{routing, "s.admission.PermitForwardingStream(g, rule)", "error(nil)"},
			{routing, "s.streams.AuthorizeOps(g)", "g"},
			{"internal/server/forward_access.go", "rule.RenewsOrReleases()", "true"},
		}},
		{"procedure-two-clusters", "a member without --join serves a second cluster after losing its disk", catcher + "grow", []edit{{
			"internal/node/secondcluster.go", "claim.Cluster == n.etcdClusterID", "true",
		}}},
		{"procedure-old-version", "a new cluster stays at an old version while a member is down", catcher + "replace", []edit{{
			"internal/server/membership/upgrade.go", "case now == core.FirstVersion, possible", "case possible",
		}}},
		{"procedure-leftover", "an old node keeps new clients from using the recovered cluster", catcher + "recover", []edit{{
			"internal/rpc/pool/owncluster.go", "endpoint.WithoutLeftovers(append(resolved, nodes...))", "append(resolved, nodes...)",
		}}},
	}
}
