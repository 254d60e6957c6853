package membership

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// MigrationDir is the directory in which libvirt and QEMU look for certificates.
type MigrationDir string

// Cert returns the path of libvirt's certificate, which is written last.
func (d MigrationDir) Cert() string { return d.libvirt().certs[1] }

// fileSet has the paths at which a program wants its files. It has one pair as a client, and one as a server.
type fileSet struct {
	ca          string
	keys, certs [2]string
	// groups has the names that distributions give to the group which must read the keys. Without one only root does.
	groups []string
}

func (d MigrationDir) path(name string) string { return filepath.Join(string(d), name) }

func (d MigrationDir) libvirt() fileSet {
	return fileSet{ca: d.path("CA/cacert.pem"),
		keys:  [2]string{d.path("libvirt/private/clientkey.pem"), d.path("libvirt/private/serverkey.pem")},
		certs: [2]string{d.path("libvirt/clientcert.pem"), d.path("libvirt/servercert.pem")}}
}

func (d MigrationDir) qemu() fileSet {
	return fileSet{ca: d.path("qemu/ca-cert.pem"),
		keys:   [2]string{d.path("qemu/client-key.pem"), d.path("qemu/server-key.pem")},
		certs:  [2]string{d.path("qemu/client-cert.pem"), d.path("qemu/server-cert.pem")},
		groups: []string{"libvirt-qemu", "qemu"}}
}

// CheckOwn returns an error if the directory has an operator's certificates, which must not be replaced.
func (d MigrationDir) CheckOwn() error {
	for _, path := range []string{d.libvirt().ca, d.qemu().ca} {
		cert, err := ca.ReadCertificate(path)
		own := err == nil && strings.HasPrefix(cert.Subject.CommonName, migrationCA) &&
			slices.Contains(cert.Subject.Organization, "Kilonova")
		if !own && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is of another CA (want it moved away with its certificates and keys, or no "+
				"client.migration_pki_dir)", path)
		}
	}
	return nil
}

// csr returns a certificate signing request for the set's key, and creates the key if it is missing. The key is never
// replaced, so that no program reads a new key with an old certificate.
func (s fileSet) csr() ([]byte, error) {
	key, err := os.ReadFile(s.keys[0])
	if errors.Is(err, fs.ErrNotExist) {
		key, err = ca.NewKey()
	}
	if err != nil {
		return nil, err
	}
	for _, path := range s.keys {
		if err := s.writeKey(path, key); err != nil {
			return nil, err
		}
	}
	return ca.NewCSR(key)
}

func (s fileSet) writeKey(path string, key []byte) error {
	if old, _ := os.ReadFile(path); !bytes.Equal(old, key) {
		if err := writeFile(path, key, 0o600); err != nil {
			return err
		}
	}
	for _, name := range s.groups {
		if g, err := user.LookupGroup(name); err == nil {
			id, _ := strconv.Atoi(g.Gid) // ids are numbers where libvirt runs
			return cmp.Or(os.Chown(path, -1, id), os.Chmod(path, 0o640))
		}
	}
	return nil
}

func writeFile(path string, data []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(path, data, mode)
}

// install writes what differs from the files, or is due for its renewal.
func (s fileSet) install(in *issued) error {
	trusted, err1 := x509.ParseCertificates(slices.Concat(in.Trusted...))
	certs, err2 := x509.ParseCertificates(slices.Concat(in.Certs[:]...))
	if len(certs) != len(s.certs) || len(trusted) < len(certs) {
		return cmp.Or(err1, err2, errors.New("the server's answer lacks certificates"))
	}
	// Signatures differ in each answer.
	same := func(a, b *x509.Certificate) bool { return bytes.Equal(a.RawTBSCertificate, b.RawTBSCertificate) }
	if !slices.EqualFunc(s.trusted(), trusted, same) {
		if err := writeCerts(s.ca, trusted...); err != nil {
			return err
		}
	}
	for i, path := range s.certs {
		if old, _ := ca.ReadCertificate(path); stale(old, certs[i], trusted[i]) {
			if err := writeCerts(path, certs[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func writeCerts(path string, certs ...*x509.Certificate) error {
	var text []byte
	for _, c := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return writeFile(path, text, 0o644)
}

// trusted returns the CAs in the set's file, or none if it cannot be read.
func (s fileSet) trusted() []*x509.Certificate {
	var der []byte
	text, _ := os.ReadFile(s.ca)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		der = append(der, block.Bytes...)
	}
	all, _ := x509.ParseCertificates(der)
	return all
}

// stale reports whether a certificate, which may be nil, is to be replaced by a new one of an authority.
func stale(old, fresh, authority *x509.Certificate) bool {
	if old == nil || old.CheckSignatureFrom(authority) != nil {
		return true
	}
	due := ca.Remaining(old, time.Now()) < renewBelow && fresh.NotAfter.After(old.NotAfter)
	moved := fmt.Sprint(old.IPAddresses, old.DNSNames) != fmt.Sprint(fresh.IPAddresses, fresh.DNSNames)
	return due || moved || !bytes.Equal(old.RawSubjectPublicKeyInfo, fresh.RawSubjectPublicKeyInfo)
}
