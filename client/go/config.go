package flotilla

import (
	"crypto/tls"
	"encoding/hex"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	defaultEndpoint = "127.0.0.1:7700"
	defaultTimeout  = 10 * time.Second
	clusterIDSize   = 16
)

// A Config says how to connect. The zero value connects to 127.0.0.1:7700. If FLOTILLA_CERTS names a
// directory, and neither CAFile, TLS nor NoTLS is set, Connect completes the fields for TLS and the
// login as the command line does.
type Config struct {
	// Endpoints are some nodes or gateways of one cluster, each as "host:port" or "unix:/path". The
	// client finds the other nodes by itself.
	Endpoints []string
	// Namespace is the name of the namespace that the client uses. Empty means "default".
	Namespace string
	// Timeout limits each call whose context has no deadline, with all its retries. Zero means 10 s.
	Timeout time.Duration
	// ClusterID has 32 hexadecimal digits. If it is set, nodes of other clusters are not used.
	ClusterID string
	// Zone is where this program runs, as in the label "zone" of stores.
	Zone string

	// CAFile turns TLS on. It has the PEM certificate of the cluster's authority. All files are read
	// again for each new connection, so they can be replaced while the program runs.
	CAFile string
	// CertFile and KeyFile are the user's certificate and its private key.
	CertFile, KeyFile string
	// CRLFile has revocation lists. A node whose certificate is on them is not used.
	CRLFile string
	// NodeNames are the common names that certificates of nodes may have, with * for any characters.
	// The default is FLOTILLA_NODE_NAMES. Without any, only certificates that Flotilla made are accepted.
	NodeNames []string
	// TLS is for certificates that are not in files. It turns TLS on, and needs RootCAs or CAFile. The
	// client verifies nodes by their authority and NodeNames, not by their host names.
	TLS *tls.Config
	// NoTLS ignores FLOTILLA_CERTS.
	NoTLS bool

	// User and Password log in without a certificate. They need TLS.
	User, Password string
}

// ConfigFromEnv returns the configuration that the command line takes from the environment:
// FLOTILLA_ENDPOINT, FLOTILLA_CERTS, FLOTILLA_NODE_NAMES, FLOTILLA_USER and FLOTILLA_PASSWORD.
func ConfigFromEnv() Config {
	cfg := Config{Endpoints: listFromEnv("FLOTILLA_ENDPOINT"), NodeNames: listFromEnv("FLOTILLA_NODE_NAMES")}
	cfg.loginFromEnv()
	if dir := os.Getenv("FLOTILLA_CERTS"); dir != "" {
		cfg.filesFrom(dir)
	}
	return cfg
}

func listFromEnv(name string) []string {
	return strings.FieldsFunc(os.Getenv(name), func(r rune) bool { return r == ',' })
}

// loginFromEnv fills in the User, unless there is a certificate, and the Password.
func (cfg *Config) loginFromEnv() {
	if cfg.CertFile+cfg.KeyFile+cfg.User == "" {
		cfg.User = os.Getenv("FLOTILLA_USER")
	}
	if cfg.Password == "" {
		cfg.Password = os.Getenv("FLOTILLA_PASSWORD")
	}
}

// filesFrom fills in the files that are not set from a directory of "flotilla cert user".
func (cfg *Config) filesFrom(dir string) {
	if absolute, err := filepath.Abs(dir); err == nil { // the program may change its directory later
		dir = absolute
	}
	cfg.CAFile = filepath.Join(dir, "ca.crt")
	if cfg.CertFile+cfg.KeyFile+cfg.User == "" {
		cfg.CertFile, cfg.KeyFile = filepath.Join(dir, "user.crt"), filepath.Join(dir, "user.key")
	}
	if _, err := os.Lstat(filepath.Join(dir, "ca.crl")); cfg.CRLFile == "" && !os.IsNotExist(err) {
		cfg.CRLFile = filepath.Join(dir, "ca.crl")
	}
}

// complete checks the configuration and fills in its defaults. It returns the decoded ClusterID.
func (cfg *Config) complete() ([]byte, error) {
	endpoints := cfg.Endpoints
	if len(endpoints) == 0 {
		endpoints = []string{defaultEndpoint}
	}
	if len(cfg.NodeNames) == 0 {
		cfg.NodeNames = listFromEnv("FLOTILLA_NODE_NAMES")
	}
	isSocket := len(endpoints) == 1 && strings.HasPrefix(endpoints[0], "unix:")
	if dir := os.Getenv("FLOTILLA_CERTS"); dir != "" && cfg.CAFile == "" && cfg.TLS == nil && !cfg.NoTLS && !isSocket {
		cfg.loginFromEnv()
		cfg.filesFrom(dir)
	}
	cfg.Endpoints = nil
	for _, endpoint := range endpoints {
		endpoint = strings.TrimSpace(endpoint)
		if _, port, _ := net.SplitHostPort(endpoint); port == "" && !strings.HasPrefix(endpoint, "unix:") {
			return nil, errorf(ErrInvalidArgument, "the endpoint %q is neither host:port nor unix:/path", endpoint)
		}
		if cfg.User != "" && strings.HasPrefix(endpoint, "unix:") { // the program would get the socket's full access
			return nil, errorf(ErrInvalidArgument, "%s does not encrypt, and a password is only sent over TLS: leave out the User", endpoint)
		}
		cfg.Endpoints = append(cfg.Endpoints, endpoint)
	}
	if cfg.Timeout < 0 {
		return nil, errorf(ErrInvalidArgument, "the Timeout %v is negative", cfg.Timeout)
	} else if cfg.Timeout == 0 {
		cfg.Timeout = defaultTimeout
	}
	id, err := hex.DecodeString(cfg.ClusterID)
	if err != nil || len(id) != 0 && len(id) != clusterIDSize {
		return nil, errorf(ErrInvalidArgument, "the ClusterID %q does not have 32 hexadecimal digits", cfg.ClusterID)
	}
	secure, err := cfg.loadTLS()
	if err != nil {
		return nil, errorf(ErrInvalidArgument, "%v", err)
	}
	if secure == nil && cfg.User != "" {
		return nil, errorf(ErrInvalidArgument, "a password is only sent over TLS: set CAFile")
	}
	return id, nil
}
