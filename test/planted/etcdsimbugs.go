package main

// etcdSimulationBugs must be found by the simulation of a cluster on etcd.
func etcdSimulationBugs() []bug {
	const embedded, external = clusterSimulation + " engine=etcd", clusterSimulation + " engine=etcd-external"
	const client = "internal/node/etcdclient/"
	unconditional := []edit{{
		"raftstore/etcdlog/leader.go", `l.stillLeads(), clientv3.Compare(clientv3.Value(keyTail), "=", number(l.tail))`, "",
	}}
	largeFrame := []edit{
		{"internal/core/machine/split.go", " || size > maxFrameBytes", ""},
		{"raftstore/etcdlog/requests.go", "time.Since(began) < retryLimit", "time.Since(began) < retryLimit || etcderr.TooLarge(err)"},
	}
	return []bug{
		{"embedded-unconditional", "an append has no conditions", embedded, unconditional},
		{"external-unconditional", "an append has no conditions", external, unconditional},
		{"embedded-large-frame", "a frame can exceed etcd's request limit, and is retried forever", embedded, largeFrame},
		{"external-large-frame", "a frame can exceed etcd's request limit, and is retried forever", external, largeFrame},
		{"external-member-cut", "a node keeps using a partitioned etcd member", external, []edit{
			{client + "client.go", "c.monitor(ctx)", ""},
			{client + "client.go", "c.followLeader(ctx)", ""},
		}},
		{"external-unthrottled", "small writes are not throttled as etcd fills up", external + " only=etcd-traffic", []edit{
			{"raftstore/etcdlog/space.go", "s.quota > 0 && used > s.percent(pacePercent)", "used < 0"},
		}},
		{"external-back-late", "the backoff between connection attempts grows to two minutes", external, []edit{
			{client + "failover.go", "min(max(time.Since(began)/8, minSearchInterval), maxSearchInterval)", "min(max(time.Since(began), minSearchInterval), 2*time.Minute)"},
			{client + "conn.go", "maxSearchInterval", "120 * maxSearchInterval"},
		}},
	}
}
