package oidc

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/net/http/httpproxy"

	"coordd.dev/internal/platform/input"
)

const (
	discoveryPath      = "/.well-known/openid-configuration"
	kubernetesKeysPath = "/openid/v1/jwks"

	// ServiceAccountDir is where Kubernetes mounts a pod's credentials for the API server.
	ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

	maxResponseBytes = 1 << 20
	maxRedirects     = 5
)

// A Source specifies where an issuer's keys come from. Either URL or ServiceAccount is set.
type Source struct {
	URL      string // the "iss" claim, and the base URL for discovery
	CAFile   string // replaces the system's root CAs
	JWKSFile string // replaces discovery

	// ServiceAccount is a directory such as ServiceAccountDir. The "iss" claim and the keys are then
	// fetched from the pod's API server.
	ServiceAccount string
}

// CheckFiles returns an error if CAFile or JWKSFile is unusable.
func (s Source) CheckFiles() error {
	if s.JWKSFile == "" {
		_, err := readCAs(s.CAFile)
		return err
	}
	set, err := s.readKeys()
	if err != nil {
		return err
	}
	if err := set.checkUsable(); err != nil {
		return fmt.Errorf("%s: %w", s.JWKSFile, err)
	}
	return nil
}

// Warnings describes the unusable signing keys in a JWKSFile that passes CheckFiles.
func (s Source) Warnings() (warnings []string) {
	if s.JWKSFile == "" {
		return nil
	}
	set, err := s.readKeys()
	if err != nil || len(set.Keys) == 0 {
		return nil
	}
	for _, k := range set.skipped {
		if !k.otherUse {
			warnings = append(warnings, fmt.Sprintf("%s: skipped %v", s.JWKSFile, k))
		}
	}
	return warnings
}

func (s Source) fetch(ctx context.Context, cfg Config) (*keySet, error) {
	transport := &http.Transport{MaxResponseHeaderBytes: maxResponseBytes, TLSHandshakeTimeout: fetchTimeout}
	defer transport.CloseIdleConnections() // also cancels pending connection attempts
	if cfg.Dial != nil {
		transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return cfg.Dial(ctx, address) }
	}
	switch {
	case s.JWKSFile != "":
		return s.readKeys()
	case s.ServiceAccount != "":
		return s.askAPIServer(ctx, transport)
	case cfg.Dial == nil:
		proxyFor := cmp.Or(cfg.Proxy, httpproxy.FromEnvironment()).ProxyFunc()
		transport.Proxy = func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL) }
	}
	return s.discover(ctx, transport)
}

func (s Source) readKeys() (*keySet, error) {
	data, err := input.ReadFile(s.JWKSFile)
	if err != nil {
		return nil, err
	}
	var doc document
	if err := json.Unmarshal(data, &doc); err != nil {
		return nil, fmt.Errorf("parse %s as a JSON Web Key Set: %w", s.JWKSFile, err)
	}
	return doc.keySet(s.URL, s.JWKSFile)
}

// discover fetches the keys through OpenID Connect Discovery.
func (s Source) discover(ctx context.Context, transport *http.Transport) (*keySet, error) {
	c, err := newClient(transport, s.CAFile, "")
	if err != nil {
		return nil, err
	}
	metadata, err := c.get(ctx, strings.TrimSuffix(s.URL, "/")+discoveryPath)
	switch {
	case err != nil:
		return nil, err
	case metadata.Issuer != s.URL:
		return nil, fmt.Errorf("the issuer identifies itself as %.200q, but its url is %q; they must be identical", metadata.Issuer, s.URL)
	case !strings.HasPrefix(metadata.JWKSURI, "https://"):
		return nil, fmt.Errorf("the issuer's jwks_uri %.200q is not an HTTPS URL", metadata.JWKSURI)
	}
	return c.getKeys(ctx, s.URL, metadata.JWKSURI)
}

// askAPIServer fetches the keys from the pod's API server. It ignores jwks_uri, so that the pod's token is
// never sent anywhere else.
func (s Source) askAPIServer(ctx context.Context, transport *http.Transport) (*keySet, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set; outside a pod, configure the issuer with url")
	}
	token, err := os.ReadFile(filepath.Join(s.ServiceAccount, "token")) // reread each time, because the kubelet rotates it
	if err != nil {
		return nil, fmt.Errorf("%w; set automountServiceAccountToken to true for this pod", err)
	}
	c, err := newClient(transport, filepath.Join(s.ServiceAccount, "ca.crt"), strings.TrimSpace(string(token)))
	if err != nil {
		return nil, err
	}
	server := "https://" + net.JoinHostPort(host, port)
	metadata, err := c.get(ctx, server+discoveryPath)
	switch {
	case err != nil:
		return nil, err
	case metadata.Issuer == "":
		return nil, fmt.Errorf("%s%s does not name an issuer", server, discoveryPath)
	}
	return c.getKeys(ctx, metadata.Issuer, server+kubernetesKeysPath)
}

// A client fetches documents over HTTPS.
type client struct {
	http  http.Client
	token string // bearer token; optional
}

func newClient(transport *http.Transport, caFile, token string) (*client, error) {
	roots, err := readCAs(caFile)
	if err != nil {
		return nil, err
	}
	transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	checkRedirect := func(next *http.Request, via []*http.Request) error {
		if token != "" || next.URL.Scheme != "https" || len(via) > maxRedirects {
			return http.ErrUseLastResponse
		}
		return nil
	}
	return &client{http.Client{Transport: transport, CheckRedirect: checkRedirect}, token}, nil
}

// readCAs returns the certificates in a PEM file. If path is empty, it returns nil, which selects the system's CAs.
func readCAs(path string) (roots *x509.CertPool, err error) {
	if path == "" {
		return roots, nil
	}
	data, err := input.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if roots = x509.NewCertPool(); !roots.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s contains no PEM certificate", path)
	}
	return roots, nil
}

func (c *client) getKeys(ctx context.Context, iss, uri string) (*keySet, error) {
	doc, err := c.get(ctx, uri)
	if err != nil {
		return nil, err
	}
	return doc.keySet(iss, uri)
}

func (c *client) get(ctx context.Context, uri string) (doc document, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, uri, http.NoBody)
	if err != nil {
		return doc, err
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return doc, err
	}
	defer resp.Body.Close()
	switch code := resp.StatusCode; {
	case code == http.StatusForbidden && c.token != "":
		return doc, fmt.Errorf("get %s: forbidden; bind the ClusterRole system:service-account-issuer-discovery to this pod's service account", uri)
	case code != http.StatusOK:
		return doc, fmt.Errorf("get %s: HTTP status %d (%s)", uri, code, http.StatusText(code))
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(&doc); err != nil {
		return doc, fmt.Errorf("get %s: expected up to %d MiB of JSON: %w", uri, maxResponseBytes>>20, err)
	}
	return doc, nil
}
