package main

// transportBugs prevent the Go client from making progress in a slow environment.
func transportBugs() []bug {
	return []bug{
		{"slow-connect", "the client abandons every connection attempt after a second", clusterSimulation + " mutex", []edit{{
			"client/connector.go", "maxAge = connectTimeout", "maxAge = 0",
		}}},
	}
}
