package flotilla

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestVerifyNode(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	serial := int64(0)
	issue := func(name string, parent *x509.Certificate, usages ...x509.ExtKeyUsage) *x509.Certificate {
		serial++
		template := &x509.Certificate{
			SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: usages,
		}
		if parent == nil {
			parent, template.IsCA, template.BasicConstraintsValid = template, true, true
			template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
		}
		der, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
		must(t, err)
		cert, err := x509.ParseCertificate(der)
		must(t, err)
		return cert
	}
	ca, roots := issue("ca", nil), x509.NewCertPool()
	roots.AddCert(ca)
	stolen := issue("db2", ca, x509.ExtKeyUsageServerAuth)
	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), NextUpdate: time.Now(),
		RevokedCertificates: []pkix.RevokedCertificate{{SerialNumber: stolen.SerialNumber, RevocationTime: time.Now()}},
	}, ca, key)
	must(t, err)
	path := filepath.Join(t.TempDir(), "ca.crl")
	must(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list}), 0o600))
	revoked, err := readRevocationLists(path)
	must(t, err)

	verify := func(cert *x509.Certificate) error {
		return verifyNode([]*x509.Certificate{cert}, roots, revoked, nil, []string{"gate.1", " db*"})
	}
	must(t, verify(issue("db1", ca, x509.ExtKeyUsageServerAuth)))
	fails(t, verifyNode([]*x509.Certificate{stolen}, roots, nil, nil, nil), "set NodeNames")
	fails(t, verify(stolen), "revoked")
	fails(t, verify(issue("db3", ca)), "serverAuth")
	fails(t, verify(issue("gatex1", ca, x509.ExtKeyUsageServerAuth)), "NodeNames")
	fails(t, verify(issue("my-db1", ca, x509.ExtKeyUsageServerAuth)), "NodeNames")
	fails(t, verify(issue("db1", issue("other", nil), x509.ExtKeyUsageServerAuth)), "unknown authority")

	other := issue("other", nil)
	node, otherRoots := []*x509.Certificate{issue("db1", other, x509.ExtKeyUsageServerAuth)}, x509.NewCertPool()
	otherRoots.AddCert(other)
	fails(t, verifyNode(node, otherRoots, revoked, nil, []string{"db1"}), "has not signed")
	must(t, verifyNode(node, otherRoots, revoked, []*x509.Certificate{ca}, []string{"db1"}))
	revoked[0].Signature[0] ^= 1
	fails(t, verify(issue("db1", ca, x509.ExtKeyUsageServerAuth)), "has not signed")
}
