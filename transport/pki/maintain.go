package pki

import (
	"errors"
	"path/filepath"
	"time"
)

// Maintain renews what is due in the directory of a cluster that nobody else maintains: its pairs,
// and the CA in its last year. Processes must reload the files more often than Maintain is called.
func Maintain(dir string) error {
	ca, err := readCA(CAFiles{Dir: dir})
	if err != nil {
		return err
	}
	pairs, _, err := ca.Pairs(dir, nil)
	if err != nil {
		return err
	}
	ended := time.Now().After(ca.Ends())
	if ended { // everything that it signed has expired, too, so nobody can be cut off
		if ca, err = succeedCA(dir, ca); err != nil {
			return err
		}
	}
	for _, pair := range pairs {
		if pair.Due() {
			err = errors.Join(err, ca.Renew(pair, dir))
		}
	}
	// This comes last, because certificates of the next CA may only be used once everybody has
	// loaded that CA's own certificate.
	if err == nil && ca.EndsEarly() {
		_, err = succeedCA(dir, ca)
	}
	return err
}

// succeedCA makes the next CA of a cluster in addition to the one in dir. ca.crt then contains
// both, so both are trusted. The new one signs from now on, with the key in ca.key.
func succeedCA(dir string, ca *CA) (*CA, error) {
	if ca.cluster == "" {
		return nil, ca.namesNoCluster()
	}
	next, err := makeCA(ca.cluster)
	if err != nil {
		return nil, err
	}
	// A crash between the two writes leaves a CA without a key, which does no harm. The other order
	// could leave a key without a CA.
	if err := replaceFile(filepath.Join(dir, caCertFile), append(encodeCerts(ca.trusted...), next.cert...), certMode); err != nil {
		return nil, err
	}
	if err := replaceFile(filepath.Join(dir, caKeyFile), next.key, keyMode); err != nil {
		return nil, err
	}
	return OpenCA(CAFiles{Dir: dir})
}
