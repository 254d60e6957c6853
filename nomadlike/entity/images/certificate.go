package images

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Certificate is an X.509 certificate with which a project verifies the signatures of images. Its key is
// (ProjectID, ID), so a project can choose the id that the certificate has in another cloud.
type Certificate struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	ID        string            `codec:"id"` // a UUID in lower case
	Name      string            `codec:"name"`
	DER       []byte            `codec:"der"`
	CreatedAt structs.Time      `codec:"created"`
}

// MaxCertificates limits the certificates of one project.
const MaxCertificates = 200

// CertificateCreateRequest stores a certificate: a taken id is KindConflict, too many are KindQuota.
type CertificateCreateRequest struct {
	Certificate Certificate `codec:"c"`
}

// CertificateDeleteRequest removes a certificate; an unknown one is KindNotFound.
type CertificateDeleteRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	ID        string            `codec:"id"`
}

var certificateTable = state.NewTable("image_certificates",
	func(v *Certificate) []string { return []string{string(v.ProjectID), v.ID} })

// GetCertificate returns a project's certificate, or nil.
func GetCertificate(r state.Reader, p structs.ProjectID, id string) *Certificate {
	return certificateTable.Get(r, string(p), id)
}

// Certificates iterates over a project's certificates by id.
func Certificates(r state.Reader, p structs.ProjectID) iter.Seq[*Certificate] {
	return certificateTable.Scan(r, "id", string(p))
}

// NoCertificate returns the error for an unknown certificate.
func NoCertificate(id string) error {
	return structs.Errorf(structs.KindNotFound, "the project has no certificate %s", id)
}

// AddCertificate applies a CertificateCreateRequest.
func AddCertificate(tx *state.Txn, c *Certificate) error {
	if GetCertificate(tx, c.ProjectID, c.ID) != nil {
		return structs.Errorf(structs.KindConflict, "the project has a certificate %s already", c.ID)
	}
	if n := len(slices.Collect(Certificates(tx, c.ProjectID))); n >= MaxCertificates {
		return structs.Errorf(structs.KindQuota, "the project has %d certificates, which is the limit", n)
	}
	certificateTable.Put(tx, c)
	return nil
}

// RemoveCertificate removes a certificate, and reports whether there was one.
func RemoveCertificate(tx *state.Txn, p structs.ProjectID, id string) bool {
	return certificateTable.Delete(tx, string(p), id) != nil
}

// CertificateCreate stores a certificate.
var CertificateCreate = fsm.RegisterOnce(420, "certificate-create",
	func(tx *state.Txn, r *CertificateCreateRequest) (*Certificate, error) {
		if err := AddCertificate(tx, &r.Certificate); err != nil {
			return nil, err
		}
		return &r.Certificate, nil
	})

// CertificateDelete removes a certificate.
var CertificateDelete = fsm.RegisterOnce(421, "certificate-delete",
	func(tx *state.Txn, r *CertificateDeleteRequest) (fsm.None, error) {
		if !RemoveCertificate(tx, r.ProjectID, r.ID) {
			return fsm.None{}, NoCertificate(r.ID)
		}
		return fsm.None{}, nil
	})

func init() {
	identities.OnProjectPurge(func(tx *state.Txn, p structs.ProjectID) {
		for _, c := range slices.Collect(Certificates(tx, p)) {
			certificateTable.Delete(tx, string(p), c.ID)
		}
	})
}
