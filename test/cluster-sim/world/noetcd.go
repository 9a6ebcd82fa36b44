//go:build noetcd

package world

import "coordd.dev/test/cluster-sim/trial"

func (*world) newEtcdEngine() (engine, error) { return nil, errNoEtcd }

func (*world) drillEtcdSpace() {}

func etcdFaults(trial.Engine) []fault { return nil }
