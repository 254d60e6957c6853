package membership

import (
	"crypto/x509"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// migrationTrust keeps the hosts apart that have migrations with this one at the same time.
type migrationTrust struct {
	turn sync.Mutex // held by whileOnly

	mu     sync.Mutex // guards what follows, and the files
	answer migrationResponse
	only   structs.HostID // the one other host that QEMU trusts at present; "" for all of the answer
}

// set writes the files for a server's answer.
func (t *migrationTrust) set(dir MigrationDir, answer *migrationResponse) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.answer = *answer
	if err := t.installQEMU(dir); err != nil {
		return err
	}
	return dir.libvirt().install(&answer.Libvirt) // last: its certificate says that all files are there
}

// sourceOf returns the host that an instance migrates here from, or "".
func (t *migrationTrust) sourceOf(id structs.InstanceID) structs.HostID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.answer.Sources[id]
}

// whileOnly calls start while QEMU's file of CAs has no other host than one. The QEMU of an arriving guest reads that
// file once, and lets whomever it trusts write the guest's disks and memory.
func (t *migrationTrust) whileOnly(dir MigrationDir, host structs.HostID, start func()) error {
	t.turn.Lock()
	defer t.turn.Unlock()
	defer func() { _ = t.limit(dir, "") }() // the next update writes the file again, and reports a failure
	if err := t.limit(dir, host); err != nil {
		return err
	}
	start()
	return nil
}

func (t *migrationTrust) limit(dir MigrationDir, host structs.HostID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.only = host
	return t.installQEMU(dir)
}

func (t *migrationTrust) installQEMU(dir MigrationDir) error {
	in := t.answer.QEMU
	if own := len(in.Certs); t.only != "" && len(in.Trusted) > own {
		others := slices.Clone(in.Trusted[own:])
		others = slices.DeleteFunc(others, func(der []byte) bool { return !isCAOf(t.only, der) })
		in.Trusted = slices.Concat(in.Trusted[:own], others)
	}
	return dir.qemu().install(&in)
}

// isCAOf reports whether a CA signs one of the certificates of a host's QEMU.
func isCAOf(host structs.HostID, der []byte) bool {
	authority, err := x509.ParseCertificate(der)
	return err == nil && slices.ContainsFunc(ends[:], func(end ca.End) bool {
		return authority.Subject.CommonName == party{host, end}.caName("qemu")
	})
}
