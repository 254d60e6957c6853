// Package membership gets and keeps what an agent needs to belong to a cluster: its certificate, the
// gossip keys, and the addresses of the servers. All of them are files in the data directory, because
// an agent needs them before it reaches the replicated state.
package membership

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
)

// Dir is the data directory of an agent.
type Dir string

func (d Dir) pki(name string) string { return filepath.Join(string(d), "pki", name) }

// CA returns the path of the CA's certificate. It is written last when an agent founds or joins a
// cluster.
func (d Dir) CA() string { return d.pki("kilonova-ca.pem") }

// CAKey returns the path of the CA's key, which only servers have.
func (d Dir) CAKey() string { return d.pki("kilonova-ca-key.pem") }

// Cert returns the path of the agent's certificate.
func (d Dir) Cert() string { return d.pki("agent.pem") }

// Key returns the path of the agent's key, which never leaves the machine.
func (d Dir) Key() string { return d.pki("agent-key.pem") }

// Keyring returns the path of the gossip keys.
func (d Dir) Keyring() string { return d.pki("gossip-keyring.json") }

func (d Dir) servers() string { return filepath.Join(string(d), "servers.json") }

// HasCA reports whether the agent has founded or joined a cluster that issues its own certificates.
func (d Dir) HasCA() bool {
	_, err := os.Stat(d.CA())
	return err == nil
}

// HasOtherCA reports whether the agent belongs to another cluster than that of the token.
func (d Dir) HasOtherCA(t *Token) bool {
	own, err := ca.ReadCertificate(d.CA())
	return err == nil && rpc.Fingerprint(own.Raw) != t.Pin
}

// csr returns a signing request for the agent's key, which it creates on first use.
func (d Dir) csr() ([]byte, error) {
	key, err := os.ReadFile(d.Key())
	if errors.Is(err, fs.ErrNotExist) {
		if key, err = ca.NewKey(); err == nil {
			err = secretfile.Install(d.Key(), key)
		}
	}
	if err != nil {
		return nil, err
	}
	csr, err := ca.NewCSR(key)
	if err != nil {
		return nil, fmt.Errorf("cannot use %s (remove its directory, and join with a new token): %w", d.Key(), err)
	}
	return csr, nil
}

// readJSON leaves v as it is if the file does not exist.
func readJSON(path string, v any) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return fmt.Errorf("cannot read %s (copy it from another agent): %w", path, err)
	}
	return nil
}

func writeJSON(path string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return secretfile.Install(path, append(text, '\n'))
}
