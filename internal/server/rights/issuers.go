package rights

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/server/oidc"
)

const (
	maxIssuers = 100

	// defaultMaxLifetime allows for Microsoft Entra ID, which backdates its 24-hour tokens by five minutes.
	defaultMaxLifetime = "24h5m"
)

type issuerJSON struct {
	Name        string `json:"name"`
	URL         string `json:"url"`
	Kubernetes  bool   `json:"kubernetes"`
	Audience    string `json:"audience"`
	CAFile      string `json:"ca_file"`
	JWKSFile    string `json:"jwks_file"`
	MaxLifetime string `json:"max_lifetime"`
	ClockSkew   string `json:"clock_skew"`
}

// Issuers returns the status of each issuer's keys.
func (r *Rights) Issuers() []oidc.Status {
	if v := r.policy().verifier; v != nil {
		return v.Status()
	}
	return nil
}

// CheckIssuerFiles returns an error for each issuer whose ca_file or jwks_file is unusable. A running node
// treats such a file like an issuer outage, and keeps retrying.
func (r *Rights) CheckIssuerFiles() error {
	var errs []error
	for _, issuer := range r.policy().issuers {
		if err := issuer.Source.CheckFiles(); err != nil {
			errs = append(errs, fmt.Errorf("issuer %s: %w", issuer.Name, err))
		}
	}
	return errors.Join(errs...)
}

func (p *parser) issuers(at place, in []issuerJSON) {
	if len(in) > maxIssuers {
		p.errorf(at.member("issuers"), "there are %d issuers, more than the allowed %d", len(in), maxIssuers)
		return
	}
	for i := range in {
		p.issuer(at.item("issuers", i), &in[i])
	}
}

func (p *parser) issuer(at place, in *issuerJSON) {
	p.checkKeys(at, "name", "url", "kubernetes", "audience", "ca_file", "jwks_file", "max_lifetime", "clock_skew")
	if fault := nameFault(in.Name); fault != "" {
		p.errorf(at.member("name"), "%s", fault)
	}
	issuer := oidc.Issuer{
		Name: in.Name, Audience: in.Audience, Source: p.source(at, in),
		MaxLifetime: p.duration(at.member("max_lifetime"), cmp.Or(in.MaxLifetime, defaultMaxLifetime), time.Second, 366*24*time.Hour),
		ClockSkew:   p.duration(at.member("clock_skew"), cmp.Or(in.ClockSkew, "60s"), 0, time.Hour),
	}
	switch {
	case in.Audience == "":
		p.errorf(at, `the audience is missing; choose a name that only this cluster accepts, such as "coordd-prod"`)
	case in.Audience == in.URL, strings.HasPrefix(in.Audience, "https://kubernetes.default.svc"):
		p.warn(at.member("audience"), "other services accept this audience too, so they could replay tokens to coordd; choose a dedicated audience")
	}
	for _, other := range p.policy.issuers {
		switch {
		case other.Name == issuer.Name:
			p.errorf(at, "another issuer has the same name")
		case other.Source == issuer.Source && other.Audience == issuer.Audience:
			p.errorf(at, "issuer %s has the same keys and audience; merge the two entries", other.Name)
		}
	}
	p.policy.issuers = append(p.policy.issuers, issuer)
}

func (p *parser) source(at place, in *issuerJSON) oidc.Source {
	switch u, err := url.Parse(in.URL); {
	case in.Kubernetes && in.URL+in.CAFile+in.JWKSFile != "":
		p.errorf(at, "kubernetes uses the pod's own API server, so it cannot be combined with url, ca_file or jwks_file")
	case in.Kubernetes:
		return oidc.Source{ServiceAccount: oidc.ServiceAccountDir}
	case in.URL == "":
		p.errorf(at, `set url to the tokens' "iss" claim, or set kubernetes to true`)
	case in.JWKSFile != "" && in.CAFile != "":
		p.errorf(at, "ca_file has no effect with jwks_file; remove one of them")
	case in.JWKSFile != "": // the URL is never fetched, so it can be any text
	case err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.ContainsAny(in.URL, "?# "):
		p.errorf(at.member("url"), "the value must be an HTTPS URL without a user, query or fragment; for other issuers, add jwks_file")
	case strings.Contains(u.Path, "/.well-known/"):
		p.errorf(at.member("url"), `the value must equal the tokens' "iss" claim; remove /.well-known and everything after it`)
	}
	resolve := func(path string) string {
		if path == "" || filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(p.dir, path)
	}
	return oidc.Source{URL: in.URL, CAFile: resolve(in.CAFile), JWKSFile: resolve(in.JWKSFile)}
}

func (p *parser) duration(at place, text string, least, most time.Duration) time.Duration {
	d, err := input.ParseDuration(text)
	if err != nil || d < least || d > most {
		p.errorf(at, `%q is not a duration from %v to %.0fh; write it as "30s" or "1h"`, text, least, most.Hours())
	}
	return d
}
