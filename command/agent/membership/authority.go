package membership

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

const caLifetime = 10 * 365 * 24 * time.Hour

// Found creates the CA of a new cluster.
func Found(d Dir) error {
	if _, err := os.Stat(d.Cert()); err == nil {
		return fmt.Errorf("%s is missing (want a copy from another agent)", d.CA())
	}
	_, pair, err := ca.New("Kilonova cluster CA", caLifetime)
	if err != nil {
		return err
	}
	if err := secretfile.Install(d.CAKey(), pair.Key); err != nil {
		return err
	}
	return secretfile.Install(d.CA(), pair.Certificate)
}

// authority is the cluster's CA on a server.
type authority struct {
	*ca.Authority
	pair ca.Pair
}

func loadAuthority(d Dir) (a *authority, err error) {
	a = &authority{}
	if a.pair.Certificate, err = os.ReadFile(d.CA()); err != nil {
		return nil, err
	}
	if a.pair.Key, err = os.ReadFile(d.CAKey()); err != nil {
		return nil, fmt.Errorf("a server needs the CA's key (want a copy from another server): %w", err)
	}
	if err := os.Chmod(d.CAKey(), 0o600); err != nil { // an operator may have copied it
		return nil, err
	}
	if a.Authority, err = ca.Load(a.pair); err != nil {
		return nil, fmt.Errorf("cannot use %s and %s (want copies from another server): %w", d.CA(), d.CAKey(), err)
	}
	return a, nil
}

// firstGossipKey derives a key from the CA's, so that servers that were given the same CA agree.
func (a *authority) firstGossipKey() []byte {
	mac := hmac.New(sha256.New, a.pair.Key)
	mac.Write([]byte("kilonova gossip key"))
	return mac.Sum(nil)
}

// certifySelf writes a new certificate for this server.
func (m *Member) certifySelf() error {
	der, err := m.cfg.Dir.csr()
	if err != nil {
		return err
	}
	csr, err := ca.ParseCSR(der)
	if err != nil {
		return err
	}
	cert, err := m.authority.Sign(csr, ca.Request{Roles: []ca.Role{ca.Server}, Region: m.cfg.Region,
		Names: slices.Concat(ca.LocalNames, m.cfg.Names), Lifetime: m.cfg.Lifetime})
	if err != nil {
		return err
	}
	return secretfile.Install(m.cfg.Dir.Cert(), cert)
}
