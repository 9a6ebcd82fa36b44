// Package patch adds the hooks of package etcdhook to temporary copies of etcd's modules.
//
// etcd has no setting for the dialer that its members use, and the go command does not allow an overlay of the module
// cache. The patches leave consensus, storage and timeouts unchanged, and only the simulation is built with them.
package patch
