// Package daemons runs clusters of real coordd and etcd processes on this machine, for end-to-end
// tests and measurements.
//
//	c, err := daemons.Start(ctx, binary, dir, 3)
//	leader, err := c.Leader(ctx)
//	err = leader.Kill() // with SIGKILL; leader.Start starts it again with the same flags
//	err = c.Stop()
//
// A test calls [StartForTest], which also builds coordd, stops the nodes and prints their logs after a failure.
//
// A cluster's ports stay reserved until Stop, so a restarted node always gets the same ports. The package does not
// automatically restart processes or delete their data.
package daemons
