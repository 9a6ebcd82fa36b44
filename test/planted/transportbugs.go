package main

// transportBugs prevent the Go client from making progress in a slow environment or after a token rotation.
func transportBugs() []bug {
	return []bug{
		{"slow-connect", "the client abandons every connection attempt after a second", clusterSimulation + " mutex", []edit{{
			"client/link.go", "conn, err := n.dial(ctx, addr)", "ctx, cancel := context.WithTimeout(ctx, time.Second)\ndefer cancel()\nconn, err := n.dial(ctx, addr)",
		}}},
		{"loop-ends-on-rotation", "a long-running call returns when its token is rotated or a permission is briefly missing", clusterSimulation + " shop", []edit{{
			"client/loop.go", "	case l.mayReload(err):\n", "	case errors.Is(err, ErrForbidden):\n		return err\n",
		}}},
	}
}
