package kvd

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

var errOtherCA = errors.New("the node's certificate is not signed by the CA in ca=; get the cluster's current URL")

// credentials are what a new connection uses. They are immutable.
type credentials struct {
	tls            *tls.Config // nil: plaintext.
	caHash, secret string
}

// login keeps the credentials up to date with their files.
type login struct {
	location
	config *Config

	mutex   sync.Mutex
	files   map[string]string // The contents at the last load, by the name in a context.
	current credentials
}

func newLogin(config *Config, from location) (l *login, err error) {
	from.user, from.secret = firstOf(config.User, from.user), firstOf(config.Secret, from.secret)
	if config.TLS == nil && from.scheme != "kvds" && from.user+from.secret+from.caFile+from.caHash != "" {
		return nil, errors.New("kvd: a login or a CA needs TLS; use kvds:// endpoints, or set Config.TLS")
	}
	l = &login{location: from, config: config}
	if l.files, err = l.read(); err == nil {
		l.current, err = l.parse()
	}
	if err != nil {
		return nil, fmt.Errorf("kvd: %w", err)
	}
	return l, nil
}

// reload returns the latest valid credentials.
func (l *login) reload() credentials {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	files, err := l.read()
	if equal(files, l.files) {
		return l.current
	}
	var next credentials
	l.files = files
	if err == nil {
		next, err = l.parse()
	}
	if err == nil && l.current.tls.RootCAs != nil && next.tls.RootCAs == nil {
		err = errors.New("ca.crt is missing") // The system's CAs must not replace it.
	}
	if err != nil {
		l.config.warn("keeping the previous credentials: %v", err)
	} else {
		l.current = next
	}
	return l.current
}

func (l *login) read() (map[string]string, error) {
	files := map[string]string{}
	if l.directory != "" && l.scheme == "kvds" {
		for _, name := range []string{"ca.crt", "tls.crt", "tls.key", "secret"} {
			if text, err := readText(filepath.Join(l.directory, name)); err == nil {
				files[name] = text
			} else if !errors.Is(err, os.ErrNotExist) {
				return nil, err
			}
		}
	}
	if _, hasCA := files["ca.crt"]; !hasCA && l.caFile != "" && l.config.TLS == nil {
		text, err := readText(l.caFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the CA: %w", err)
		}
		files["ca.crt"] = text
	}
	return files, nil
}

func (l *login) parse() (credentials, error) {
	c := credentials{tls: l.config.TLS, secret: l.secret}
	if l.user != "" {
		c.secret = firstOf(l.secret, l.files["secret"])
	}
	if c.tls != nil || l.scheme != "kvds" {
		return c, nil
	}
	c.tls, c.caHash = &tls.Config{}, l.caHash
	if pem, hasCA := l.files["ca.crt"]; hasCA {
		c.tls.RootCAs, c.caHash = x509.NewCertPool(), ""
		if !c.tls.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			return c, fmt.Errorf("%s has no PEM certificate of a CA; use the cluster's ca.crt", firstOf(l.directory, l.caFile))
		}
	}
	if l.files["tls.crt"]+l.files["tls.key"] != "" {
		own, err := tls.X509KeyPair([]byte(l.files["tls.crt"]), []byte(l.files["tls.key"]))
		if err != nil {
			return c, fmt.Errorf("cannot use tls.crt and tls.key in %s: %w", l.directory, err)
		}
		c.tls.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
	}
	return c, nil
}

// tlsFor configures a handshake. wantsNodeCert asks the node for its tls.crt and its CA,
// even if it has a public.crt for the host.
func (c credentials) tlsFor(host string, wantsNodeCert bool) *tls.Config {
	config := c.tls.Clone()
	config.ServerName = firstOf(config.ServerName, host)
	if wantsNodeCert || c.caHash != "" {
		config.NextProtos = []string{"http/1.1", "kvd-node"}
	}
	if c.caHash != "" {
		config.InsecureSkipVerify = true // VerifyConnection replaces the verification.
		config.VerifyConnection = func(s tls.ConnectionState) error { return verifyByHash(s.PeerCertificates, c.caHash, host) }
	}
	return config
}

// verifyByHash verifies a chain against those of its CAs whose public key has the hash.
func verifyByHash(chain []*x509.Certificate, hash, host string) error {
	options := x509.VerifyOptions{DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, ca := range chain[1:] {
		if fmt.Sprintf("%x", sha256.Sum256(ca.RawSubjectPublicKeyInfo)) == hash {
			options.Roots.AddCert(ca)
		} else {
			options.Intermediates.AddCert(ca)
		}
	}
	_, err := chain[0].Verify(options)
	if errors.As(err, &x509.UnknownAuthorityError{}) {
		return errOtherCA
	}
	return err
}

// isTLSRefusal reports whether one side has refused the handshake. In TLS 1.3, the node's
// alert about a client certificate arrives in place of the first response.
func isTLSRefusal(err error) bool {
	var alert *net.OpError
	if errors.As(err, &alert) && alert.Op == "remote error" {
		text := alert.Err.Error() // Package tls does not export received alerts.
		return strings.Contains(text, "certificate") || text == "tls: handshake failure" || text == "tls: error decrypting message"
	}
	return errors.Is(err, errOtherCA) || errors.As(err, &x509.UnknownAuthorityError{}) ||
		errors.As(err, &x509.HostnameError{}) || errors.As(err, &x509.CertificateInvalidError{})
}

func equal(a, b map[string]string) bool {
	for key, value := range a {
		if other, ok := b[key]; !ok || other != value {
			return false
		}
	}
	return len(a) == len(b)
}
