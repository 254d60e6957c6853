package guestdata

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CRLPath is where the metadata service has Guest.CRL.
const CRLPath = "/kilonova/crl.pem"

// AddCRL adds the list of the certificates that the project has revoked.
func (g *Guest) AddCRL(r state.Reader, p structs.ProjectID) {
	if a := authorities.Get(r, p); a != nil {
		g.CRL = a.CRL
	}
}
