package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// orderContext precedes what is signed, so that no signature of a TLS handshake is that of an order.
const orderContext = "chancery break-glass order v1\x00"

// SignOrder signs the body of a break-glass order. It returns the certificate as DER.
func (k *Keeper) SignOrder(body []byte) (signature, certificate []byte, err error) {
	c := k.current.Load().cert
	signature, err = crypto.SignMessage(c.PrivateKey.(crypto.Signer), rand.Reader, append([]byte(orderContext), body...), crypto.SHA256)
	return signature, c.Leaf.Raw, err
}

// VerifyOrder returns the name of the operator of this install who signed a body with SignOrder. The
// certificate must have been valid at the given time.
func (k *Keeper) VerifyOrder(body, signature, certificate []byte, at time.Time) (name string, err error) {
	name, err = verifyOrder(k.current.Load().roots, k.Identity().Install, body, signature, certificate, at)
	return name, errors.Join(err, k.checkRevoked(Operator, name))
}

// VerifyOrder is like that of Keeper.
func (a *Authority) VerifyOrder(body, signature, certificate []byte, at time.Time) (name string, err error) {
	roots := x509.NewCertPool()
	roots.AddCert(a.ca)
	return verifyOrder(roots, a.install, body, signature, certificate, at)
}

func verifyOrder(roots *x509.CertPool, install string, body, signature, certificate []byte, at time.Time) (string, error) {
	cert, err := x509.ParseCertificate(certificate)
	if err != nil {
		return "", err
	}
	if _, err := cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		return "", err
	}
	id, err := IdentityOf(cert)
	if err != nil {
		return "", err
	}
	if id.Install != install || id.Role != Operator {
		return "", fmt.Errorf("%w: %s is not an operator of this install", ErrIdentity, id)
	}
	return id.Name, cert.CheckSignature(x509.ECDSAWithSHA256, append([]byte(orderContext), body...), signature)
}
