package vmware

import (
	"context"
	"path"
	"slices"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

type reference = types.ManagedObjectReference

// places are the objects that the configuration names.
type places struct{ datacenter, compute, datastore, folder reference }

// cluster is the host as one call sees it.
type cluster struct {
	places
	vcenter  *vcenter
	client   *vim25.Client
	pool     reference
	machines []reference // its ESXi hosts
	networks []reference
}

func (v *vcenter) cluster(ctx context.Context) (*cluster, error) {
	client, err := v.connect(ctx)
	if err != nil {
		return nil, err
	}
	at := v.places.Load()
	if at == nil {
		if at, err = v.findPlaces(ctx, client); err != nil {
			return nil, err
		}
		v.places.Store(at)
	}
	c := &cluster{places: *at, vcenter: v, client: client}
	var found mo.ClusterComputeResource
	if err := c.get(ctx, c.compute, &found, "resourcePool", "host", "network"); err != nil {
		return nil, err
	}
	if found.ResourcePool == nil {
		return nil, driver.Errorf(driver.KindUnavailable, "vCenter shows no resource pool of the cluster")
	}
	c.pool, c.machines, c.networks = *found.ResourcePool, found.Host, found.Network
	return c, nil
}

func (v *vcenter) findPlaces(ctx context.Context, client *vim25.Client) (*places, error) {
	at, own := &places{}, v.Clusters[v.host]
	for _, p := range []struct {
		into             *reference
		kind, root, name string
	}{
		{&at.datacenter, "Datacenter", "", ""},
		{&at.compute, "ClusterComputeResource", "host", own.Cluster},
		{&at.datastore, "Datastore", "datastore", own.Datastore},
		{&at.folder, "Folder", "vm", v.Folder},
	} {
		name := path.Join(v.Datacenter, p.root, p.name)
		found, err := object.NewSearchIndex(client).FindByInventoryPath(ctx, name)
		if err != nil {
			return nil, err
		}
		if found == nil || found.Reference().Type != p.kind {
			return nil, driver.Errorf(driver.KindUnavailable, "vCenter shows no %s at %s", p.kind, name)
		}
		*p.into = found.Reference()
	}
	return at, nil
}

func (c *cluster) get(ctx context.Context, of reference, into any, properties ...string) error {
	return property.DefaultCollector(c.client).RetrieveOne(ctx, of, properties, into)
}

// getAll is get for any number of objects.
func getAll[T any](ctx context.Context, c *cluster, of []reference, properties ...string) (all []T, err error) {
	if len(of) > 0 {
		err = property.DefaultCollector(c.client).Retrieve(ctx, of, properties, &all)
	}
	return all, err
}

// usableMachines returns the ESXi hosts that can run a guest on the datastore.
func (c *cluster) usableMachines(ctx context.Context) ([]mo.HostSystem, error) {
	var store mo.Datastore
	if err := c.get(ctx, c.datastore, &store, "host"); err != nil {
		return nil, err
	}
	all, err := getAll[mo.HostSystem](ctx, c, c.machines, "summary.hardware", "summary.quickStats", "datastore",
		"network", "runtime.connectionState", "runtime.inMaintenanceMode")
	return slices.DeleteFunc(all, func(m mo.HostSystem) bool {
		return m.Runtime.ConnectionState != types.HostSystemConnectionStateConnected || m.Runtime.InMaintenanceMode ||
			m.Summary.Hardware == nil || !slices.Contains(m.Datastore, c.datastore) || cannotWrite(m.Self, store.Host)
	}), err
}

// cannotWrite reports whether an ESXi host has lost or unmounted a datastore, or may only read it. The
// host lists the datastore all the same.
func cannotWrite(machine reference, mounts []types.DatastoreHostMount) bool {
	denied := func(flag *bool) bool { return flag != nil && !*flag }
	return slices.ContainsFunc(mounts, func(m types.DatastoreHostMount) bool {
		readOnly := m.MountInfo.AccessMode == string(types.HostMountModeReadOnly)
		return m.Key == machine && (readOnly || denied(m.MountInfo.Mounted) || denied(m.MountInfo.Accessible))
	})
}

// chooseMachine returns the ESXi host with the most free memory among those that have the networks and
// processors for a guest. A cluster without DRS does not choose one itself.
func (c *cluster) chooseMachine(ctx context.Context, vcpus int, networks []reference) (reference, error) {
	machines, err := c.usableMachines(ctx)
	if err != nil {
		return reference{}, err
	}
	machines = slices.DeleteFunc(machines, func(m mo.HostSystem) bool {
		return int(m.Summary.Hardware.NumCpuThreads) < vcpus ||
			slices.ContainsFunc(networks, func(n reference) bool { return !slices.Contains(m.Network, n) })
	})
	if len(machines) == 0 {
		return reference{}, driver.Errorf(driver.KindExhausted,
			"no ESXi host of the cluster has the datastore, the guest's port groups and %d processors", vcpus)
	}
	free := func(m mo.HostSystem) int {
		return int(m.Summary.Hardware.MemorySize>>20) - int(m.Summary.QuickStats.OverallMemoryUsage)
	}
	return slices.MaxFunc(machines, func(a, b mo.HostSystem) int { return free(a) - free(b) }).Self, nil
}
