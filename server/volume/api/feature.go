package api

import (
	"maps"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// featureRoutes returns the routes that tell clients what the service has.
func featureRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/extensions", Rule: volume.RuleAnyUser, Handler: listExtensions},
		{Method: http.MethodGet, Path: "/extensions/{id}", Rule: volume.RuleAnyUser, Handler: showExtension},
		{Method: http.MethodGet, Path: "/resource_filters", Min: 33, Rule: volume.RuleAnyUser, Handler: listFilters},
		absent("/clusters", 7, "clusters", volume.RuleListClusters),
		absent("/clusters/detail", 7, "clusters", volume.RuleListClusters),
	}
}

// absent returns the empty list of a feature that the service does not have. Clients ask for such
// lists in passing, for example when they clean up a project.
func absent(path string, since httpapi.Microversion, key string, rule *policy.Rule) httpapi.Route {
	return httpapi.Route{Method: http.MethodGet, Path: path, Min: since, Rule: rule,
		Handler: func(*httpapi.Request) (any, error) { return object{key: []object{}}, nil }}
}

type extension struct{ alias, name, description string }

// extensions are those of Cinder that the service has.
var extensions = []extension{
	{"OS-SCH-HNT", "SchedulerHints", "Hints for the placement of new volumes."},
	{"backups", "Backups", "Backups of volumes."},
	{"capabilities", "Capabilities", "The capabilities of a store."},
	{"encryption", "VolumeTypeEncryption", "Encrypted volume types."},
	{"os-admin-actions", "AdminActions", "Actions of administrators."},
	{"os-availability-zone", "AvailabilityZones", "The list of availability zones."},
	{"os-extended-services", "ExtendedServices", "The reason why a service is disabled."},
	{"os-extended-snapshot-attributes", "ExtendedSnapshotAttributes", "The project and progress of a snapshot."},
	{"os-hosts", "Hosts", "Stores as hosts."},
	{"os-quota-class-sets", "QuotaClasses", "Default quotas."},
	{"os-quota-sets", "Quotas", "Quotas of projects."},
	{"os-services", "Services", "Stores as services."},
	{"os-snapshot-actions", "SnapshotActions", "Reports on the status of a snapshot."},
	{"os-snapshot-manage", "SnapshotManage", "Taking over the snapshots that a store has."},
	{"os-snapshot-unmanage", "SnapshotUnmanage", "Removing a snapshot without its data."},
	{"os-types-extra-specs", "TypesExtraSpecs", "Extra specs of volume types."},
	{"os-types-manage", "TypesManage", "Creating, changing and deleting volume types."},
	{"os-used-limits", "UsedLimits", "The usage of limits."},
	{"os-vol-host-attr", "VolumeHostAttribute", "The host of a volume."},
	{"os-vol-image-meta", "VolumeImageMetadata", "The image metadata of a volume."},
	{"os-vol-mig-status-attr", "VolumeMigStatusAttribute", "The migration status of a volume."},
	{"os-vol-tenant-attr", "VolumeTenantAttribute", "The project of a volume."},
	{"os-volume-actions", "VolumeActions", "Actions on volumes."},
	{"os-volume-encryption-metadata", "VolumeEncryptionMetadata", "The encryption of a volume."},
	{"os-volume-manage", "VolumeManage", "Taking over the data that a store has as a volume."},
	{"os-volume-transfer", "VolumeTransfer", "Transfers of volumes between projects."},
	{"os-volume-type-access", "VolumeTypeAccess", "Private volume types."},
	{"os-volume-unmanage", "VolumeUnmanage", "Removing a volume without its data."},
	{"qos-specs", "Qos_specs_manage", "Limits for the traffic of volumes."},
	{"scheduler-stats", "Scheduler_stats", "Stores as pools."},
}

func viewExtension(e extension) object {
	return object{"alias": e.alias, "name": e.name, "description": e.description, "updated": released,
		"links": []httpapi.Link{}}
}

func listExtensions(*httpapi.Request) (any, error) {
	return object{"extensions": viewAll(extensions, viewExtension)}, nil
}

func showExtension(r *httpapi.Request) (any, error) {
	for _, e := range extensions {
		if e.alias == r.Vars["id"] {
			return object{"extension": viewExtension(e)}, nil
		}
	}
	return nil, volumes.NotFound("Extension", r.Vars["id"])
}

func listFilters(r *httpapi.Request) (any, error) {
	filters := map[string][]string{"volume": volumeListing.filters, "snapshot": snapshotListing.filters,
		"backup": backupListing.filters, "attachment": attachmentListing.filters, "message": messageListing.filters,
		"volume_type": typeListing.filters, "pool": {"name", "volume_type"}, "group": groupListing.filters,
		"group_snapshot": groupSnapshotListing.filters}
	maps.DeleteFunc(filters, func(resource string, _ []string) bool { return !selects(r, "resource", resource) })
	return object{"resource_filters": viewAll(slices.Sorted(maps.Keys(filters)), func(resource string) object {
		return object{"resource": resource, "filters": filters[resource]}
	})}, nil
}
