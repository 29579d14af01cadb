//go:build linux

package nemesis

import "github.com/manykv/manykv/jepsen/testbed"

// renewal replaces the certificate of a node, or of all clients, while they run.
func (j *injection) renewal() error {
	node := j.node()
	clients := j.rand.IntN(3) == 0
	signalled := j.rand.IntN(2) == 0
	if err := j.holdNodes(node); err != nil {
		return err
	}
	if err := j.hold(certificatesResource); err != nil {
		return err
	}
	if clients {
		j.record.Nodes = []string{testbed.Clients}
		return j.n.Certificates.Renew(j.uncancelled(), testbed.ClientCertificate)
	}
	if err := j.n.Certificates.Renew(j.uncancelled(), node.Name); err != nil || !signalled {
		return err // the node notices the new files by itself
	}
	j.detail("and SIGHUP")
	return testbed.ReloadCertificates(node)
}

// changeCA replaces the CA while the nodes run.
func (j *injection) changeCA() error {
	if err := j.hold(certificatesResource); err != nil {
		return err
	}
	if err := j.holdNodes(j.n.Nodes...); err != nil {
		return err
	}
	return j.n.Certificates.ChangeCA(j.uncancelled(), j.n.Nodes, func() { j.wait(shortestDown, longestDown) })
}
