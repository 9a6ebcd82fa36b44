package main

// transportBugs prevent the Go client from making progress in a slow environment, in a fleet or after a token rotation.
func transportBugs() []bug {
	return []bug{
		{"slow-connect", "the client abandons every connection attempt after a second", clusterSimulation + " mutex", []edit{{
			"internal/rpc/pool/link.go", "conn, err = l.cfg.Dial(ctx, l.addr)", "ctx, cancel := context.WithTimeout(ctx, time.Second)\ndefer cancel()\nconn, err = l.cfg.Dial(ctx, l.addr)",
		}}},
		{"fleet-reconnect-storm", "the client reconnects to every node in a failover, and to any node that is slow", clusterSimulation + " fleet", []edit{
			{"internal/rpc/pool/route.go", "r.end()\n", "r.end()\nfor _, t := range p.targets { p.discard(t.link); t.link = p.connect(t) }\n"},
			{"internal/rpc/pool/target.go", "maintain(t *target) {\n", "maintain(t *target) {\n" +
				"if t.link.status != nil && p.silentFor(t.link, slowAfter) { p.discard(t.link); t.link = p.connect(t) }\n"},
		}},
		{"fleet-unlimited-handshakes", "a node computes all TLS handshakes at once", clusterSimulation + " fleet", []edit{{
			"internal/rpc/certs/handshaker.go", "h.free--", "",
		}}},
		{"loop-ends-on-rotation", "a long-running call returns when its token is rotated or a permission is briefly missing", clusterSimulation + " shop", []edit{{
			"client/loop.go", "	case l.mayReload(err):\n", "	case errors.Is(err, ErrForbidden):\n		return err\n",
		}}},
	}
}
