package signin

import "coordd.dev/internal/frontend/gateway"

// AllowsHost reports whether the console may respond to a request with this Host header. See [gateway.Hosts] for why
// host names are restricted.
func (g *Guard) AllowsHost(header string) bool {
	name := gateway.HostName(header)
	return gateway.Hosts(g.cfg.Hosts).Allow(header) || name != "" && g.cfg.InCertificate != nil && g.cfg.InCertificate(name)
}
