package identities

import (
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CatalogService is a service in the catalog. Kilonova's own services are in the catalog without a
// record. A record with the id of one of them overrides its entry.
type CatalogService struct {
	structs.Meta
	ID          string `codec:"id"`
	Type        string `codec:"type"`
	Name        string `codec:"name,omitempty"`
	Description string `codec:"desc,omitempty"`
	Enabled     bool   `codec:"on"`
	Extra       Extra  `codec:"extra,omitempty"`
}

// CatalogServiceWriteRequest creates a service or replaces an existing one (see Index).
type CatalogServiceWriteRequest struct {
	Service CatalogService `codec:"s"`
	Index   uint64         `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// CatalogServiceDeleteRequest removes a service with its endpoints.
type CatalogServiceDeleteRequest struct {
	ID string `codec:"id"`
}

// OwnServiceID returns the id of one of Kilonova's own services. It is the same on every server.
func OwnServiceID(typ, name string) string {
	sum := sha256.Sum256([]byte("service\x00" + typ + "\x00" + name))
	return hex.EncodeToString(sum[:16])
}

// Ids of Kilonova's own services that enforce registered limits: the quotas of Compute and the
// limits of the Image service.
var (
	ComputeServiceID = OwnServiceID("compute", "nova")
	ImageServiceID   = OwnServiceID("image", "glance")
)

var catalogServiceTable = state.NewTable("catalog_services", func(v *CatalogService) []string { return []string{v.ID} })

// GetCatalogService returns a service of the catalog by id, or nil.
func GetCatalogService(r state.Reader, id string) *CatalogService {
	return catalogServiceTable.Get(r, id)
}

// CatalogServices iterates over all services of the catalog by id.
func CatalogServices(r state.Reader) iter.Seq[*CatalogService] {
	return catalogServiceTable.All(r)
}

// PutCatalogService stores a service of the catalog.
func PutCatalogService(t *state.Txn, v *CatalogService) { catalogServiceTable.Put(t, v) }

// DeleteCatalogService removes a service of the catalog and returns it, or nil.
func DeleteCatalogService(t *state.Txn, id string) *CatalogService {
	return catalogServiceTable.Delete(t, id)
}

// CatalogServiceWrite creates or updates a service of the catalog.
var CatalogServiceWrite = fsm.RegisterOnce(82, "catalog-service-write",
	func(tx *state.Txn, r *CatalogServiceWriteRequest) (fsm.None, error) {
		old := GetCatalogService(tx, r.Service.ID)
		if err := checkVersion(old, r.Index); err != nil {
			return fsm.None{}, err
		}
		PutCatalogService(tx, &r.Service)
		return fsm.None{}, nil
	})

// CatalogServiceDelete removes a service with its endpoints and its registered limits.
var CatalogServiceDelete = fsm.RegisterOnce(83, "catalog-service-delete",
	func(tx *state.Txn, r *CatalogServiceDeleteRequest) (fsm.None, error) {
		if DeleteCatalogService(tx, r.ID) == nil {
			return fsm.None{}, notFound("service", r.ID)
		}
		for _, e := range slices.Collect(EndpointsOfService(tx, r.ID)) {
			dropEndpoint(tx, e.ID)
		}
		for _, l := range slices.Collect(RegisteredLimitsOfService(tx, r.ID)) {
			for _, x := range slices.Collect(LimitsOfRegistered(tx, l.ID)) {
				DeleteLimit(tx, x.ID)
			}
			DeleteRegisteredLimit(tx, l.ID)
		}
		return fsm.None{}, nil
	})
