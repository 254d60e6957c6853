package inventory

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// kind is one kind of resource that a project can have.
type kind struct {
	name, fate string
	owned      func(state.Reader, structs.ProjectID) iter.Seq[any]
	// remove deletes a resource or begins to. It is nil if owners.Purge or the deletion of another resource does that.
	remove func(*purge, any) error
}

// source iterates over the entities of a project.
type source[T any] = func(state.Reader, structs.ProjectID) iter.Seq[*T]

func newKind[T any](name, fate string, owned source[T], remove func(*purge, *T) error) kind {
	k := kind{name: name, fate: fate}
	k.owned = func(rd state.Reader, project structs.ProjectID) iter.Seq[any] {
		return func(yield func(any) bool) {
			owned(rd, project)(func(v *T) bool { return yield(v) })
		}
	}
	if remove != nil {
		k.remove = func(p *purge, v any) error { return remove(p, v.(*T)) }
	}
	return k
}

// kinds is in the order of a purge: a resource comes before those that it uses.
var kinds = []kind{
	newKind("job", api.FateStays, jobs.OfProject, nil),
	newKind("rollout", api.FateStays, inTable[jobs.Rollout]("job_rollouts"), nil),
	newKind("secret", api.FateStays, jobs.Secrets, nil),
	newKind("backup-policy", api.FateStays, backups.PoliciesOf, nil),
	newKind("vpn", api.FateStays, inTable[authorities.VPN]("vpns"), nil),
	newKind("launch-template", api.FateStays, ec2s.Templates, nil),
	newKind("import", api.FateStays, inTable[ec2s.Import]("ec2_imports"), (*purge).diskImport),
	newKind("instance", api.FateStays, instances.Instances, (*purge).instance),
	newKind("backup", api.FateStays, ownBackups, (*purge).instanceBackup),
	newKind("orphan", api.FateStays, unknownGuests, (*purge).orphan),
	newKind("kept-disk", api.FateStays, keptDisks, (*purge).keptDisk),
	newKind("disk-loss", api.FateStays, instances.ProjectDiskLosses, (*purge).diskLoss),
	newKind("instance-pointer", api.FateStays, regions.Pointers, (*purge).pointer),
	newKind("server-group", api.FateStays, instances.ServerGroups, (*purge).serverGroup),
	newKind("allocation", api.FateStays, inTable[providers.Consumer]("consumers"), (*purge).allocation),

	newKind("volume-transfer", api.FateStays, volumes.ProjectTransfers, (*purge).transfer),
	newKind("volume-group-snapshot", api.FateStays, volumes.ProjectGroupSnapshots, (*purge).groupSnapshot),
	newKind("volume-snapshot", api.FateStays, volumes.ProjectSnapshots, (*purge).snapshot),
	newKind("volume", api.FateStays, volumes.ProjectVolumes, (*purge).volume),
	newKind("kept-root-volume", api.FateStays, keptRoots, (*purge).keptRoot),
	newKind("volume-group", api.FateStays, volumes.ProjectGroups, (*purge).volumeGroup),
	newKind("volume-backup", api.FateStays, volumes.ProjectBackups, (*purge).backup),
	newKind("volume-message", api.FateStays, volumes.ProjectMessages, (*purge).message),

	newKind("image", api.FateStays, ownImages, (*purge).image),
	newKind("image-task", api.FateStays, inTable[images.ImageTask]("image_tasks"), nil),
	newKind("metadata-namespace", api.FateStays, namespaces, (*purge).namespace),
	newKind("certificate", api.FateStays, images.Certificates, nil),
	newKind("ca", api.FateStays, inTable[authorities.Authority]("authorities"), nil),
	newKind("object", api.FateStays, ownObjects, nil),
	newKind("bucket", api.FateStays, objects.BucketsOf, (*purge).bucket),

	newKind("load-balancer", api.FateStays, networks.ProjectBalancers, nil),
	newKind("floating-ip", api.FateStays, networks.ProjectFloatingIPs, nil),
	newKind("router", api.FateStays, networks.ProjectRouters, nil),
	newKind("nat-gateway", api.FateStays, ec2s.NATs, nil),
	newKind("internet-gateway", api.FateStays, inTable[ec2s.Gateway]("ec2_internet_gateways"), nil),
	newKind("dhcp-options", api.FateStays, ec2s.ProjectDHCPOptions, nil),
	newKind("trunk", api.FateUnused, networks.ProjectTrunks, nil),
	newKind("port", api.FateUnused, networks.ProjectPorts, nil),
	newKind("subnet", api.FateUnused, networks.ProjectSubnets, (*purge).subnet),
	newKind("network", api.FateUnused, networks.ProjectNetworks, nil),
	newKind("security-group", api.FateUnused, networks.ProjectSecurityGroups, nil),
	newKind("address-group", api.FateUnused, networks.ProjectAddressGroups, nil),
	newKind("subnet-pool", api.FateUnused, networks.ProjectSubnetPools, nil),
	newKind("address-scope", api.FateUnused, networks.ProjectAddressScopes, nil),
	newKind("qos-policy", api.FateUnused, networks.ProjectQoSPolicies, nil),

	newKind("image-membership", api.FateStays, inTable[images.ImageMember]("image_members"), (*purge).membership),
	newKind("flavor-access", api.FateStays, privateFlavors, (*purge).flavorAccess),
	newKind("volume-type-access", api.FateStays, privateTypes, (*purge).typeAccess),
}

// inTable is the source for a table without an index of projects.
func inTable[T any](table string) source[T] {
	return func(rd state.Reader, p structs.ProjectID) iter.Seq[*T] {
		return state.Where(state.From[T](rd, table, ""), func(v *T) bool { return field(v, "ProjectID") == string(p) })
	}
}

// unknownGuests returns the orphans without an instance whose hosts have recorded the project.
func unknownGuests(rd state.Reader, p structs.ProjectID) iter.Seq[*instances.Orphan] {
	return state.Where(instances.Orphans(rd), func(o *instances.Orphan) bool {
		ins := instances.GetInstance(rd, o.Guest.InstanceID)
		return o.Guest.Origin != nil && o.Guest.Origin.ProjectID == p && (ins == nil || ins.Deleted())
	})
}

// keptDisks leaves out the disks that are being deleted. Their host may be down for good, and must not hold up a purge.
func keptDisks(rd state.Reader, p structs.ProjectID) iter.Seq[*instances.Orphan] {
	return state.Where(instances.ProjectKeptOrphans(rd, p), func(o *instances.Orphan) bool { return !o.Remove })
}

// keptRoots returns the marks of volumes in an external Cinder. The other marks go with their volumes.
func keptRoots(rd state.Reader, p structs.ProjectID) iter.Seq[*volumes.KeptRoot] {
	return state.Where(volumes.KeptRoots(rd, string(p)), func(mark *volumes.KeptRoot) bool {
		return volumes.GetVolume(rd, mark.VolumeID) == nil
	})
}

// ownBackups leaves out the backups that another cloud keeps. Before a take-over, that is not known.
func ownBackups(rd state.Reader, p structs.ProjectID) iter.Seq[*backups.Backup] {
	return state.Where(backups.OfProject(rd, p), func(b *backups.Backup) bool {
		return !b.ReadOnly(rd) || backups.AwaitsTakeOver(rd)
	})
}

// ownImages leaves out the records of the images in an external Glance.
func ownImages(rd state.Reader, p structs.ProjectID) iter.Seq[*images.Image] {
	return state.Where(images.ImagesOfProject(rd, p), func(i *images.Image) bool { return !i.External })
}

func namespaces(rd state.Reader, p structs.ProjectID) iter.Seq[*metadefs.Namespace] {
	return state.Where(metadefs.Namespaces(rd), func(n *metadefs.Namespace) bool { return n.Owner == p })
}

func privateFlavors(rd state.Reader, p structs.ProjectID) iter.Seq[*instances.Flavor] {
	return state.Where(instances.Flavors(rd), func(f *instances.Flavor) bool { return slices.Contains(f.Projects, p) })
}

func privateTypes(rd state.Reader, p structs.ProjectID) iter.Seq[*volumes.Type] {
	return state.Where(volumes.Types(rd), func(t *volumes.Type) bool { return slices.Contains(t.Projects, p) })
}

// object is the key of an object with its bucket. It stands for all versions, also behind a delete marker.
type object struct {
	Key    string
	bucket *objects.Bucket
}

func ownObjects(rd state.Reader, p structs.ProjectID) iter.Seq[*object] {
	return func(yield func(*object) bool) {
		for b := range objects.BucketsOf(rd, p) {
			for o := range objects.VersionsFrom(rd, b, "") {
				if o.Superseded == 0 && !yield(&object{o.Key, b}) {
					return
				}
			}
		}
	}
}
