package endpoint

import (
	"errors"
	"log/slog"

	"coordd.dev/internal/rpc/certs"
)

// Environment variables that configure a client's connection to its cluster.
const (
	EnvEndpoints = "COORD_ENDPOINTS"
	EnvCluster   = "COORD_CLUSTER"
	EnvCA        = "COORD_CACERT"
	EnvCert      = "COORD_CERT"
	EnvKey       = "COORD_KEY"
	EnvTokenFile = "COORD_TOKEN_FILE"
	EnvToken     = "COORD_TOKEN"
)

// Default is the endpoint that a client uses if none is configured.
const Default = "127.0.0.1:7600"

// An Environment holds the values of the COORD_* connection variables.
type Environment struct {
	Endpoints string
	Cluster   string
	CertFiles certs.Files
	TokenFile string
	Token     string // applies only if there is no token file
}

// ReadEnvironment reads the variables with getenv, for example os.Getenv.
func ReadEnvironment(getenv func(key string) string) Environment {
	return Environment{
		Endpoints: getenv(EnvEndpoints),
		Cluster:   getenv(EnvCluster),
		CertFiles: certs.Files{CA: getenv(EnvCA), Cert: getenv(EnvCert), Key: getenv(EnvKey)},
		TokenFile: getenv(EnvTokenFile),
		Token:     getenv(EnvToken),
	}
}

// Errors returned by OpenCertificates. A caller that also accepts the files as flags can replace these
// errors with ones that name the flags.
var (
	ErrNoCert = errors.New(EnvKey + " is set without " + EnvCert)
	ErrNoKey  = errors.New(EnvCert + " is set without " + EnvKey)
)

// OpenCertificates opens the files for a TLS connection to a node. At least one file must be named.
func OpenCertificates(files certs.Files, logger *slog.Logger) (*certs.Source, error) {
	switch {
	case files.Cert == "" && files.Key != "":
		return nil, ErrNoCert
	case files.Cert != "" && files.Key == "":
		return nil, ErrNoKey
	}
	return certs.Open(files, logger)
}
