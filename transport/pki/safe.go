package pki

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// Safe is a CA with everything needed to maintain the certificates of a cluster automatically. It
// keeps files by name instead of in a directory, for example for a Kubernetes Secret. Nodes and
// clients get ca.crt, gossip.key and their pairs from it (SupplyNodes, SupplyClient). Before it
// expires, or on request, the CA is replaced in three steps. Each begins after all nodes and
// clients have had time to load the result of the previous one:
//
//  1. a new CA is made, and trusted beside the old one;
//  2. it signs, and all pairs are issued again;
//  3. the old one is no longer trusted.
//
// The progress is only stored in the Safe, so maintenance may be interrupted at any point.
type Safe struct {
	Files map[string][]byte

	cluster string
}

const (
	nextKeyFile  = "next.key" // key of the next CA, whose certificate is already in ca.crt
	suppliedFile = "supplied" // when all files of the last step had been supplied; missing: not all yet
)

// stepWait is how long after a step everybody has its result: pods get a changed Secret within
// minutes, and a disconnected host has most of a day. A daily job takes one step a day.
const stepWait = 20 * time.Hour

// NewSafe makes a CA and a gossip key for a cluster.
func NewSafe(cluster string) (*Safe, error) {
	if err := checkName("cluster", cluster); err != nil {
		return nil, err
	}
	ca, err := makeCA(cluster)
	if err != nil {
		return nil, err
	}
	return &Safe{cluster: cluster, Files: map[string][]byte{caCertFile: ca.cert, caKeyFile: ca.key, gossipKeyFile: makeGossipKey()}}, nil
}

// OpenSafe opens a Safe from its stored files. It refuses those of another cluster.
func OpenSafe(cluster string, files map[string][]byte) (*Safe, error) {
	for _, name := range []string{caCertFile, caKeyFile, gossipKeyFile} {
		if len(files[name]) == 0 {
			return nil, fmt.Errorf("pki: %s is missing from the CA's files", name)
		}
	}
	s := &Safe{Files: files, cluster: cluster}
	_, err := s.open()
	return s, err
}

// open returns the CA that signs.
func (s *Safe) open() (*CA, error) {
	certs, err := parseCerts(s.Files[caCertFile])
	if err != nil {
		return nil, fmt.Errorf("pki: %s: %w", caCertFile, err)
	}
	keys, err := parseKeys(s.Files[caKeyFile])
	if err != nil {
		return nil, fmt.Errorf("pki: %s: %w", caKeyFile, err)
	}
	return findCA(CAFiles{Cert: caCertFile, Key: caKeyFile, Cluster: s.cluster}, certs, keys)
}

// ErrChanging means that the CA is already being replaced.
var ErrChanging = errors.New("the CA is being changed already")

// ChangeCA takes the next step of replacing the CA, if one is due, and returns its description, or
// "" if none is. asked starts a replacement at any time. The changed Files must be stored and
// supplied before anything else.
func (s *Safe) ChangeCA(asked bool) (did string, err error) {
	ca, err := s.open()
	if err != nil {
		return "", err
	}
	changing := s.Files[nextKeyFile] != nil || len(ca.trusted) > 1
	since, err := time.Parse(time.RFC3339, string(s.Files[suppliedFile]))
	taken := err == nil && time.Since(since) >= stepWait
	switch {
	case time.Now().After(ca.Ends()): // everything that it signed has expired, too, so nobody can be cut off
		next, err := NewSafe(ca.cluster)
		if err != nil {
			return "", err
		}
		s.Files[caCertFile], s.Files[caKeyFile] = next.Files[caCertFile], next.Files[caKeyFile]
		delete(s.Files, nextKeyFile)
		did = "the CA had ended: there is a new one"
	case changing && asked:
		return "", ErrChanging
	case changing && !taken:
		return "", nil
	case s.Files[nextKeyFile] != nil:
		s.Files[caKeyFile] = s.Files[nextKeyFile]
		delete(s.Files, nextKeyFile)
		did = "the new CA signs from now on"
	case changing:
		s.Files[caCertFile] = encodeCerts(ca.cert)
		did = "the old CA is trusted no more"
	case asked || ca.EndsEarly():
		next, err := makeCA(ca.cluster)
		if err != nil {
			return "", err
		}
		s.Files[caCertFile], s.Files[nextKeyFile] = encodeCerts(ca.cert, next.leaf), next.key
		did = "there is a new CA, trusted beside the old one"
	default:
		return "", nil
	}
	delete(s.Files, suppliedFile)
	return did, nil
}

// Supplied records that all files have been supplied since the last step, if another step follows.
// It reports whether Files has changed and must be stored.
func (s *Safe) Supplied() (changed bool, err error) {
	ca, err := s.open()
	if err != nil || s.Files[suppliedFile] != nil || s.Files[nextKeyFile] == nil && len(ca.trusted) == 1 {
		return false, err
	}
	s.Files[suppliedFile] = []byte(time.Now().UTC().Format(time.RFC3339))
	return true, nil
}

// SupplyNodes adds ca.crt, gossip.key and a pair for each name to files, wherever they are missing,
// wrong or due for renewal. It returns the names of the files that it wrote. hosts are as for
// CA.IssueNode; unnecessary ones do no harm.
func (s *Safe) SupplyNodes(files map[string][]byte, names []string, hosts ...string) (made []string, err error) {
	return s.supply(files, roleNode, names, hosts, caCertFile, gossipKeyFile)
}

// SupplyClient does the same with ca.crt and a client's pair.
func (s *Safe) SupplyClient(files map[string][]byte, name string) (made []string, err error) {
	return s.supply(files, roleClient, []string{name}, nil, caCertFile)
}

func (s *Safe) supply(files map[string][]byte, role string, names, hosts []string, shared ...string) (made []string, err error) {
	ca, err := s.open()
	if err == nil {
		err = ca.check()
	}
	if err != nil {
		return nil, err
	}
	for _, name := range shared {
		if !bytes.Equal(files[name], s.Files[name]) {
			files[name] = slices.Clone(s.Files[name])
			made = append(made, name)
		}
	}
	for _, name := range names {
		if err := ca.mayIssue(role, name); err != nil {
			return nil, err
		}
		if ca.vouches(files[name+certSuffix], files[name+keySuffix], identity{ca.cluster, role, name}, hosts) {
			continue
		}
		pair, err := ca.sign(ca.template(role, name, hosts))
		if err != nil {
			return nil, err
		}
		files[name+certSuffix], files[name+keySuffix] = pair.cert, pair.key
		made = append(made, name+certSuffix)
	}
	return made, nil
}

// vouches reports whether a pair is complete, signed by this CA, for the identity id and the hosts, and not due for
// renewal.
func (ca *CA) vouches(cert, key []byte, id identity, hosts []string) bool {
	certs, err := parseCerts(cert)
	if err != nil {
		return false
	}
	keys, err := parseKeys(key)
	if err != nil || !fits(keys[0], certs[0]) {
		return false
	}
	for _, host := range hosts {
		ip := net.ParseIP(host)
		if !slices.Contains(certs[0].DNSNames, host) && (ip == nil || !slices.ContainsFunc(certs[0].IPAddresses, ip.Equal)) {
			return false
		}
	}
	is, err := identify(certs[0])
	return err == nil && is == id && !due(certs[0]) && verifyChain(certs[0], nil, []*x509.Certificate{ca.cert}) == nil
}
