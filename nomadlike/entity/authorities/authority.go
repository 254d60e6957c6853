// Package authorities has the CA of each project, the certificates that it has issued, and the project's VPN.
// These CAs have nothing to do with the cluster's own, and no agent trusts them.
package authorities

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Authority is the CA of a project.
type Authority struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Key       []byte            `codec:"key" json:"-"` // PKCS #8
	PEM       string            `codec:"pem"`
	CRL       string            `codec:"crl"` // in PEM
	CRLNumber int64             `codec:"n"`
}

// Usage is what a certificate is good for.
type Usage string

// The usages. While a certificate for Signing is not revoked, it is also an images.Certificate with its id.
const (
	Client  Usage = "client"
	Server  Usage = "server"
	Signing Usage = "signing"
)

// Certificate is one that an Authority has issued.
type Certificate struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	ID        string            `codec:"id"` // a UUID, whose bits are the serial number
	Name      string            `codec:"name"`
	Usage     Usage             `codec:"use"`
	UserID    structs.UserID    `codec:"u"`
	DER       []byte            `codec:"der"`
	CreatedAt structs.Time      `codec:"at"`
	NotAfter  structs.Time      `codec:"end"`
	RevokedAt structs.Time      `codec:"rev,omitempty"`
}

// MaxCertificates limits those of a project that have not expired, and so the size of its CRL.
const MaxCertificates = 1000

var (
	authorityTable = state.NewTable("authorities",
		func(a *Authority) []string { return []string{string(a.ProjectID)} })
	certificateTable = state.NewTable("issued_certificates",
		func(c *Certificate) []string { return []string{string(c.ProjectID), c.ID} })
)

// Get returns the CA of a project, or nil.
func Get(r state.Reader, p structs.ProjectID) *Authority { return authorityTable.Get(r, string(p)) }

// GetCertificate returns a certificate, or nil.
func GetCertificate(r state.Reader, p structs.ProjectID, id string) *Certificate {
	return certificateTable.Get(r, string(p), id)
}

// Certificates iterates over those of a project by id.
func Certificates(r state.Reader, p structs.ProjectID) iter.Seq[*Certificate] {
	return certificateTable.Scan(r, "id", string(p))
}

var errChanged = structs.Changedf("The project's CA was changed meanwhile.")

// IssueRequest stores a certificate, and forgets those that have expired. It stores the Authority if that has a
// Key. The error is structs.IsChanged unless the project then has this CA.
type IssueRequest struct {
	Authority   Authority   `codec:"a"`
	Certificate Certificate `codec:"c"`
	// KeepExpired is set while the server distrusts its clock. Forgetting a certificate would undo its revocation.
	KeepExpired bool `codec:"k,omitempty" since:"19,drop"`
}

// Issue applies an IssueRequest.
var Issue = fsm.RegisterOnce(680, "authority-issue", func(tx *state.Txn, r *IssueRequest) (none fsm.None, err error) {
	c := &r.Certificate
	if Get(tx, c.ProjectID) == nil && r.Authority.Key != nil {
		authorityTable.Put(tx, &r.Authority)
	}
	if a := Get(tx, c.ProjectID); a == nil || a.PEM != r.Authority.PEM {
		return none, errChanged
	}
	for _, old := range slices.Collect(Certificates(tx, c.ProjectID)) {
		if old.NotAfter < c.CreatedAt && !r.KeepExpired {
			forget(tx, old)
		}
	}
	if len(slices.Collect(Certificates(tx, c.ProjectID))) >= MaxCertificates {
		return none, structs.Errorf(structs.KindQuota, "the project's CA has %d certificates that have not expired, "+
			"which is the limit", MaxCertificates)
	}
	if certificateTable.Put(tx, c); c.Usage == Signing {
		err = images.AddCertificate(tx, &images.Certificate{ProjectID: c.ProjectID, ID: c.ID, Name: c.Name, DER: c.DER,
			CreatedAt: c.CreatedAt})
	}
	return none, err
})

func forget(tx *state.Txn, c *Certificate) {
	certificateTable.Delete(tx, string(c.ProjectID), c.ID)
	images.RemoveCertificate(tx, c.ProjectID, c.ID)
}

// RevokeRequest revokes a certificate, and stores the next CRL. The error is structs.IsChanged unless the CA has the
// certificate, and CRLNumber follows its own.
type RevokeRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	ID        string            `codec:"id"`
	CRL       string            `codec:"crl"`
	CRLNumber int64             `codec:"n"`
	Now       structs.Time      `codec:"now"`
}

// Revoke applies a RevokeRequest.
var Revoke = fsm.RegisterOnce(681, "authority-revoke", func(tx *state.Txn, r *RevokeRequest) (fsm.None, error) {
	old := GetCertificate(tx, r.ProjectID, r.ID)
	if old == nil || Get(tx, r.ProjectID).CRLNumber+1 != r.CRLNumber {
		return fsm.None{}, errChanged
	}
	a, c := *Get(tx, r.ProjectID), *old
	a.CRL, a.CRLNumber, c.RevokedAt = r.CRL, r.CRLNumber, r.Now
	authorityTable.Put(tx, &a)
	certificateTable.Put(tx, &c)
	images.RemoveCertificate(tx, c.ProjectID, c.ID)
	return fsm.None{}, nil
})

// ProjectRequest names a project.
type ProjectRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
}

// Delete removes a CA with its certificates. It is KindConflict while the project has a VPN.
var Delete = fsm.RegisterOnce(682, "authority-delete", func(tx *state.Txn, r *ProjectRequest) (fsm.None, error) {
	if GetVPN(tx, r.ProjectID) != nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict,
			"the project's VPN trusts its CA (want it deleted first)")
	}
	remove(tx, r.ProjectID)
	return fsm.None{}, nil
})

func remove(tx *state.Txn, p structs.ProjectID) {
	for _, c := range slices.Collect(Certificates(tx, p)) {
		forget(tx, c)
	}
	authorityTable.Delete(tx, string(p))
	vpnTable.Delete(tx, string(p))
}

func init() { identities.OnProjectPurge(remove) }
