package flotilla

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// loadTLS reads the files of the configuration. It returns nil if the client does not use TLS.
func (cfg *Config) loadTLS() (*tls.Config, error) {
	if cfg.TLS == nil && cfg.CAFile+cfg.CertFile+cfg.KeyFile+cfg.CRLFile == "" {
		return nil, nil
	}
	secure := &tls.Config{}
	if cfg.TLS != nil {
		secure = cfg.TLS.Clone()
	}
	var signers []*x509.Certificate // who may have signed a revocation list, beside a node's authorities
	if cfg.CAFile != "" {
		text, err := os.ReadFile(cfg.CAFile)
		if err != nil {
			return nil, fmt.Errorf("could not read the CAFile: %w", err)
		}
		if secure.RootCAs = x509.NewCertPool(); !secure.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("the CAFile %q has no PEM certificate", cfg.CAFile)
		}
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			signers = appendCertificates(signers, block.Bytes)
		}
	}
	if secure.RootCAs == nil { // with the system's authorities, any web server would pass as a node
		return nil, errors.New("TLS needs the certificate of the cluster's authority: set CAFile or TLS.RootCAs")
	}
	if cfg.CertFile+cfg.KeyFile != "" {
		pair, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("could not load the CertFile %q with the KeyFile %q: %w", cfg.CertFile, cfg.KeyFile, err)
		}
		secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		signers = appendCertificates(signers, pair.Certificate...)
	}
	revoked, err := readRevocationLists(cfg.CRLFile)
	if err != nil {
		return nil, fmt.Errorf("could not read the CRLFile %q: %w", cfg.CRLFile, err)
	}
	// Leaders are named by IP addresses that their certificates need not have, so verifyNode replaces
	// the standard verification.
	secure.MinVersion, secure.InsecureSkipVerify = tls.VersionTLS13, true
	next := secure.VerifyConnection
	secure.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verifyNode(state.PeerCertificates, secure.RootCAs, revoked, signers, cfg.NodeNames); err != nil {
			return errorf(ErrPermissionDenied, "the server's certificate is not accepted: %v", err)
		} else if next != nil {
			return next(state)
		}
		return nil
	}
	return secure, nil
}

// appendCertificates parses certificates, and skips what is none, as a CertPool does.
func appendCertificates(certs []*x509.Certificate, ders ...[]byte) []*x509.Certificate {
	for _, der := range ders {
		if cert, err := x509.ParseCertificate(der); err == nil {
			certs = append(certs, cert)
		}
	}
	return certs
}

func hasSigner(list *x509.RevocationList, certs []*x509.Certificate) bool {
	for _, cert := range certs {
		if bytes.Equal(list.RawIssuer, cert.RawSubject) &&
			cert.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil {
			return true
		}
	}
	return false
}

func readRevocationLists(path string) (lists []*x509.RevocationList, err error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, err
		}
		for _, extension := range list.Extensions {
			if extension.Id.String() == "2.5.29.27" { // Delta CRL Indicator, RFC 5280
				return nil, errors.New("it has only the changes of a revocation list (delta CRL): use the whole one")
			}
		}
		lists = append(lists, list)
	}
	if lists == nil {
		return nil, errors.New("it has no PEM revocation list")
	}
	if len(lists) != strings.Count(string(text), "-----BEGIN ") { // Decode skips what is malformed
		return nil, errors.New("it has a damaged revocation list")
	}
	return lists, nil
}

// verifyNode checks that the certificates which a server has sent are those of a node of the cluster.
func verifyNode(sent []*x509.Certificate, roots *x509.CertPool, revoked []*x509.RevocationList,
	signers []*x509.Certificate, names []string) error {
	leaf, intermediates := sent[0], x509.NewCertPool()
	for _, cert := range sent[1:] {
		intermediates.AddCert(cert)
	}
	chains, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates})
	if err != nil {
		return err
	}
	// Verify also accepts a certificate without extended key usages, which a user may have.
	isServer := false
	for _, usage := range leaf.ExtKeyUsage {
		isServer = isServer || usage == x509.ExtKeyUsageServerAuth
	}
	if !isServer {
		return errors.New("it lacks the extended key usage serverAuth, so it is not a node's")
	}
	for _, list := range revoked {
		if !hasSigner(list, chains[0]) && !hasSigner(list, signers) {
			return errors.New("the CRLFile has a revocation list that the cluster's authority has not signed")
		}
	}
	for _, cert := range chains[0] {
		for _, list := range revoked {
			for _, entry := range list.RevokedCertificates {
				if entry.SerialNumber.Cmp(cert.SerialNumber) == 0 && bytes.Equal(list.RawIssuer, cert.RawIssuer) {
					return fmt.Errorf("the certificate of %q is revoked", cert.Subject.CommonName)
				}
			}
		}
	}
	for _, name := range names {
		pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(name)), `\*`, ".*") + "$"
		if matches, _ := regexp.MatchString(pattern, leaf.Subject.CommonName); matches {
			return nil
		}
	}
	if len(names) > 0 {
		return fmt.Errorf("its name %q is not among the NodeNames", leaf.Subject.CommonName)
	}
	// Other tools give serverAuth to the certificates of users too.
	if organizations := leaf.Subject.Organization; len(organizations) == 0 || organizations[0] != "Flotilla" {
		return errors.New("another tool made it, perhaps for a user: set NodeNames or FLOTILLA_NODE_NAMES to the nodes' tls.node_names")
	}
	return nil
}
