package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// credentials holds our certificate and the CAs that we trust. It is immutable.
type credentials struct {
	files certFiles // the files from which they were read
	self  Identity
	cert  tls.Certificate
	chain []*x509.Certificate // cert and the intermediates between it and the CA
	ca    *x509.CertPool
	cas   []*x509.Certificate // in ca

	own    Validity // validity of our certificate
	issuer Validity // validity of the CA above it and of the intermediates, on the path that is valid longest

	overlap *overlap // with the previous credentials; nil: none
	older   bool     // for peers that may still have old files: see forOldFiles
}

// parseCredentials makes the checks that peers would make, because an error message is most helpful
// here. It accepts certificates that have expired or are not valid yet.
func (c *Config) parseCredentials(files certFiles) (*credentials, error) {
	creds := &credentials{files: files, cas: parseCAs(files.ca)}
	if len(creds.cas) == 0 {
		return nil, fmt.Errorf("CA certificate: %s contains no PEM certificate", c.CAFile)
	}
	creds.ca = poolOf(creds.cas)
	var err error
	if creds.cert, err = tls.X509KeyPair([]byte(files.cert), []byte(files.key)); err != nil {
		return nil, fmt.Errorf("certificate %s: %w", c.CertFile, err)
	}
	chain := make([]*x509.Certificate, len(creds.cert.Certificate))
	creds.chain = chain
	for i, der := range creds.cert.Certificate {
		if chain[i], err = x509.ParseCertificate(der); err != nil {
			return nil, fmt.Errorf("certificate %s: %w", c.CertFile, err)
		}
	}
	if creds.self, err = identify(chain); err != nil {
		return nil, fmt.Errorf("certificate %s: %w", c.CertFile, err)
	}
	// Nodes accept and make calls, clients only make them.
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if creds.self.Role == RoleNode {
		usages = append(usages, x509.ExtKeyUsageServerAuth)
	}
	creds.own = Validity{From: chain[0].NotBefore, Until: chain[0].NotAfter}
	for _, usage := range usages {
		paths, err := creds.everValid(chain, usage)
		if err != nil {
			return nil, fmt.Errorf("certificate %s of %s does not stand under %s: %w", c.CertFile, creds.self, c.CAFile, err)
		}
		creds.issuer = longestValidity(paths)
	}
	return creds, nil
}

// longestValidity returns when everything above a certificate is valid, on the path that is valid
// longest.
func longestValidity(paths [][]*x509.Certificate) Validity {
	var lasting Validity
	for _, path := range paths {
		above := path[1:]
		if len(above) == 0 {
			above = path // the certificate is itself a CA
		}
		if v := common(above); v.Until.After(lasting.Until) {
			lasting = v
		}
	}
	return lasting
}

// usable returns why our certificate is not valid at a time, or nil if it is.
func (c *credentials) usable(at time.Time) error {
	_, err := c.paths(c.chain, x509.ExtKeyUsageClientAuth, at)
	if err == nil {
		return nil
	}
	for _, v := range []struct {
		what string
		Validity
	}{{"that", c.own}, {"the CA", c.issuer}} {
		switch {
		case at.After(v.Until):
			return fmt.Errorf("%w: %s of %s expired on %s", ErrExpired, v.what, c.self, v.Until.UTC().Format(time.RFC3339))
		case at.Before(v.From):
			return fmt.Errorf("%w: %s of %s is not valid before %s", ErrExpired, v.what, c.self, v.From.UTC().Format(time.RFC3339))
		}
	}
	return fmt.Errorf("%w: %w", ErrExpired, err)
}

// serverTLS returns the TLS configuration of the listener, which uses the newest credentials for each connection.
// admit may delay or refuse a handshake before any cryptography.
func (t *Transport) serverTLS(admit func(*tls.ClientHelloInfo) error) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if err := admit(hello); err != nil {
			return nil, err
		}
		creds := t.creds.Load()
		if slices.Contains(hello.SupportedProtos, protoPrevious) {
			creds = creds.forOldFiles()
		}
		return creds.server(append(t.offeredProtocols(), protoClient)), nil
	}}
}

// GatewayTLS returns the TLS configuration for a server of another protocol on this node. The
// server presents the node's newest certificate and asks clients for none.
func (t *Transport) GatewayTLS() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &t.creds.Load().cert, nil },
	}
}

// UserTLS is GatewayTLS for HTTP. Clients may present a certificate, which must belong to our
// cluster: Caller returns its identity.
func (t *Transport) UserTLS() *tls.Config {
	cfg := t.GatewayTLS()
	cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		creds := t.creds.Load()
		c := creds.server([]string{"h2", "http/1.1"})
		c.MinVersion, c.ClientAuth = cfg.MinVersion, tls.RequestClientCert
		verify := c.VerifyConnection
		c.VerifyConnection = func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return nil
			}
			return verify(state)
		}
		return c, nil
	}
	return cfg
}

// Caller returns the identity in the certificate of a connection that UserTLS has accepted. It
// fails if none of our CAs vouches for the certificate any more. It only checks that, which takes a
// tenth of a millisecond, after a CA has been removed.
func (t *Transport) Caller(state *tls.ConnectionState) (Identity, error) {
	id, err := identify(state.PeerCertificates)
	if err != nil || !t.removedCA.Load() {
		return id, err
	}
	creds := t.creds.Load()
	if creds.verifyChain(state.PeerCertificates, x509.ExtKeyUsageClientAuth) == nil {
		return id, nil
	}
	if _, err := creds.everValid(state.PeerCertificates, x509.ExtKeyUsageClientAuth); err != nil { // not only expired
		return Identity{}, fmt.Errorf("%w: certificate of %s: %w", ErrIdentity, id, err)
	}
	return id, nil
}

var errOtherProgram = errors.New("another program answers there")

// server returns the TLS configuration for an incoming connection that speaks one of protocols.
// Sessions are never resumed: crypto/tls does not verify the chain again on resumption
// (golang/go#77217), and 0-RTT data would arrive before any certificate.
func (c *credentials) server(protocols []string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{c.cert},
		ClientAuth:             tls.RequireAndVerifyClientCert,
		ClientCAs:              c.ca,
		NextProtos:             protocols,
		SessionTicketsDisabled: true,
		// Small first records only help browsers, which show the first lines of a page early.
		DynamicRecordSizingDisabled: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			_, err := c.verifyCaller(state)
			return err
		},
	}
}

// client returns the TLS configuration for one dial. name is the expected node, or "" for any node
// of our cluster.
func (c *credentials) client(protocols []string, name string) *tls.Config {
	if c.older {
		protocols = append(slices.Clone(protocols), protoPrevious)
	}
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		Certificates:                []tls.Certificate{c.cert},
		NextProtos:                  protocols,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
		// Nodes change their addresses, so host names prove nothing here. VerifyConnection checks
		// the whole chain against our CA, and the name in the certificate.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if state.NegotiatedProtocol == "" { // this only happens on TCP, where the port may belong to any program
				return errOtherProgram
			}
			_, err := c.verifyNode(state, name)
			return err
		},
	}
}

// verifyCaller checks the identity of a caller.
func (c *credentials) verifyCaller(state tls.ConnectionState) (Identity, error) {
	id, err := c.verify(state, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return Identity{}, err
	}
	if peerVersion(state.NegotiatedProtocol) > 0 && id.Role != RoleNode {
		return Identity{}, fault("%s %q speaks %s, which only nodes may", id.Role, id.Name, state.NegotiatedProtocol)
	}
	return id, nil
}

// verifyNode checks the identity of the node that we dialled.
func (c *credentials) verifyNode(state tls.ConnectionState, name string) (Identity, error) {
	id, err := c.verify(state, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return Identity{}, err
	}
	if id.Role != RoleNode {
		return Identity{}, fault("certificate of the server is for %s %q, want a node", id.Role, id.Name)
	}
	if name != "" && id.Name != name {
		return Identity{}, fault("certificate of the server is for node %q, want %q", id.Name, name)
	}
	return id, nil
}

func (c *credentials) verify(state tls.ConnectionState, usage x509.ExtKeyUsage) (Identity, error) {
	chain := state.PeerCertificates
	if len(chain) == 0 {
		return Identity{}, fault("peer sent no certificate")
	}
	if !slices.ContainsFunc(state.VerifiedChains, c.endsAtOurCA) { // else crypto/tls has checked the signatures
		if err := c.verifyChain(chain, usage); err != nil {
			return Identity{}, fault("certificate of %q: %w", chain[0].Subject.CommonName, err)
		}
	}
	id, err := identify(chain)
	if err != nil {
		return Identity{}, fault("certificate of %q: %v", chain[0].Subject.CommonName, err)
	}
	if id.Cluster != c.self.Cluster {
		return Identity{}, fault("certificate of %s %s is for cluster %q, want %q",
			id.Role, id.Name, id.Cluster, c.self.Cluster)
	}
	return id, nil
}

func (c *credentials) endsAtOurCA(chain []*x509.Certificate) bool {
	return slices.ContainsFunc(c.cas, chain[len(chain)-1].Equal)
}

func (c *credentials) verifyChain(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	_, err := c.paths(chain, usage, time.Now())
	return err
}

// paths returns the chains from a certificate to our CAs that are valid at a time, at least one.
func (c *credentials) paths(chain []*x509.Certificate, usage x509.ExtKeyUsage, at time.Time) ([][]*x509.Certificate, error) {
	return chain[0].Verify(x509.VerifyOptions{
		Roots:         c.ca,
		Intermediates: poolOf(chain[1:]),
		KeyUsages:     []x509.ExtKeyUsage{usage},
		CurrentTime:   at,
	})
}

// everValid returns the chains that were valid at any time, because expiry is no reason to end an
// existing connection. If the certificates of a chain were ever valid together, they were when the
// newest of them became valid.
func (c *credentials) everValid(chain []*x509.Certificate, usage x509.ExtKeyUsage) (all [][]*x509.Certificate, err error) {
	all, err = c.paths(chain, usage, chain[0].NotBefore)
	for _, cert := range append(chain[1:len(chain):len(chain)], c.cas...) {
		if paths, pathErr := c.paths(chain, usage, cert.NotBefore); pathErr == nil {
			all, err = append(all, paths...), nil
		}
	}
	return all, err
}

// identify returns the identity in a certificate. It refuses certificates with two identities,
// because the holder could choose between them.
func identify(chain []*x509.Certificate) (Identity, error) {
	if len(chain) == 0 {
		return Identity{}, errors.New("no certificate")
	}
	if uris := chain[0].URIs; len(uris) != 1 {
		return Identity{}, fmt.Errorf("got %d identity URIs, want one %scluster/role/name", len(uris), identityScheme)
	}
	return ParseIdentity(chain[0].URIs[0].String())
}
