package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"sigs.k8s.io/yaml"
)

// ClientConfig is the configuration of the command line for connecting to the API.
type ClientConfig struct {
	Server      string // URL, such as https://host:port
	Credentials Credentials
	// TokenFile has a bearer token, or TokenCommand prints one. With either, Credentials has at most the CA.
	TokenFile    string
	TokenCommand []string
}

// HasToken reports whether the client signs in with a token.
func (c ClientConfig) HasToken() bool { return c.TokenFile != "" || len(c.TokenCommand) > 0 }

// TLS returns the configuration for connecting to the hub. A client with a token and without a CA trusts the
// system's authorities, as it must if a proxy is in front of the hub.
func (c ClientConfig) TLS() (*tls.Config, error) {
	if !c.HasToken() {
		keeper, err := Hold(c.Credentials, time.Now)
		if err != nil {
			return nil, err
		}
		return keeper.ClientTLS(Hub), nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS13}
	if len(c.Credentials.CA) == 0 {
		return config, nil
	}
	ca, err := decodeCertificate(c.Credentials.CA)
	if err != nil {
		return nil, fmt.Errorf("ca: %w", err)
	}
	config.ServerName, config.RootCAs = Hub.serverName(), x509.NewCertPool()
	config.RootCAs.AddCert(ca)
	config.VerifyConnection = func(s tls.ConnectionState) error {
		id, err := PeerOf(s)
		if err == nil && id.Role != Hub {
			err = fmt.Errorf("%w: %s is not a hub", ErrIdentity, id)
		}
		return err
	}
	return config, nil
}

// clientFile is the file's form. Of each pair one is set; paths are relative
// to the file.
type clientFile struct {
	Server   string `json:"server"`
	CA       string `json:"ca,omitempty"`
	CAFile   string `json:"caFile,omitempty"`
	Cert     string `json:"cert,omitempty"`
	CertFile string `json:"certFile,omitempty"`
	Key      string `json:"key,omitempty"`
	KeyFile  string `json:"keyFile,omitempty"`

	TokenFile    string   `json:"tokenFile,omitempty"`
	TokenCommand []string `json:"tokenCommand,omitempty"`
}

// WriteClientConfig writes the file, including the key, with mode 0600.
func WriteClientConfig(path string, c ClientConfig) error {
	if err := checkServer(c.Server); err != nil {
		return fmt.Errorf("client config %s: %w", path, err)
	}
	b, err := yaml.Marshal(clientFile{
		Server: c.Server, CA: string(c.Credentials.CA), Cert: string(c.Credentials.Cert), Key: string(c.Credentials.Key),
	})
	if err != nil {
		return fmt.Errorf("client config %s: %w", path, err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("client config: %w", err)
	}
	return writeFile(path, b)
}

// ReadClientConfig reads a file written by WriteClientConfig or by hand, and checks that its parts
// belong together.
func ReadClientConfig(path string) (ClientConfig, error) {
	b, err := readPrivate(path, othersAndGroupWrite)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ClientConfig{}, fmt.Errorf("client config: %w; start chancery serve on that data directory, or name another with --data or --server", err)
	case err != nil:
		return ClientConfig{}, fmt.Errorf("client config: %w", err)
	}
	fail := func(err error) error {
		return fmt.Errorf("client config %s: %w; correct it, or remove it and restart chancery serve, which writes it", path, err)
	}
	var f clientFile
	if yaml.UnmarshalStrict(b, &f) != nil {
		// What the parser says may quote the key.
		return ClientConfig{}, fail(fmt.Errorf("%w: not YAML with only server, ca, cert, key, or caFile, certFile, keyFile, tokenFile, tokenCommand", ErrDamaged))
	}
	c := ClientConfig{Server: f.Server, TokenFile: f.TokenFile, TokenCommand: f.TokenCommand}
	if c.TokenFile != "" && !filepath.IsAbs(c.TokenFile) {
		c.TokenFile = filepath.Join(filepath.Dir(path), c.TokenFile)
	}
	hasCertificate := f.Cert+f.CertFile+f.Key+f.KeyFile != ""
	if c.HasToken() && hasCertificate || c.TokenFile != "" && len(c.TokenCommand) > 0 {
		return ClientConfig{}, fail(errors.New("it needs exactly one of a certificate, tokenFile and tokenCommand"))
	}
	if err := checkServer(c.Server); err != nil {
		return ClientConfig{}, fail(err)
	}
	for _, part := range []struct {
		name, inline, file string
		into               *[]byte
		read               func(string) ([]byte, error)
	}{
		{"ca", f.CA, f.CAFile, &c.Credentials.CA, readFile},
		{"cert", f.Cert, f.CertFile, &c.Credentials.Cert, readFile},
		{"key", f.Key, f.KeyFile, (*[]byte)(&c.Credentials.Key), func(p string) ([]byte, error) { return readPrivate(p, othersAndGroupWrite) }},
	} {
		switch {
		case c.HasToken() && part.inline+part.file == "":
		case (part.inline == "") == (part.file == ""):
			return ClientConfig{}, fail(fmt.Errorf("it needs exactly one of %s and %sFile", part.name, part.name))
		case part.inline != "":
			*part.into = []byte(part.inline)
		default:
			if !filepath.IsAbs(part.file) {
				part.file = filepath.Join(filepath.Dir(path), part.file)
			}
			if *part.into, err = part.read(part.file); err != nil {
				return ClientConfig{}, fail(err)
			}
		}
	}
	if c.HasToken() {
		return c, nil
	}
	if _, err := c.Credentials.parse(); err != nil {
		return ClientConfig{}, fail(err)
	}
	return c, nil
}

func checkServer(server string) error {
	u, err := url.Parse(server)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		return fmt.Errorf("server %q is not a URL https://host:port", server)
	}
	return nil
}

// Hold returns a keeper for credentials that do not change, such as those of a single command.
func Hold(c Credentials, now func() time.Time) (*Keeper, error) {
	k := &Keeper{now: now, next: func(*parsed, time.Time) (Credentials, error) { return c, nil }}
	if _, err := k.Check(); err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	return k, nil
}
