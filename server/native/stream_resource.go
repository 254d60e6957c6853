package native

import (
	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// resourceTables are the tables in the stream whose entities belong to the OpenStack APIs. Those APIs decide
// who sees them.
var resourceTables = []string{"networks", "ports", "floating_ips", "routers", "security_groups", "images",
	"volume_snapshots", "balancers"}

// resource returns the row of an entity of resourceTables, or nil if the caller does not see it. entity may
// be nil.
func (f *feed) resource(st state.Reader, entity any) *api.ResourceRow {
	c, n := *f.caller, f.network
	row := func(id, name string, project structs.ProjectID, status string, shared, shown bool) *api.ResourceRow {
		if !shown || !shared && !f.covers(project) {
			return nil
		}
		return &api.ResourceRow{ID: id, Name: name, ProjectID: string(project), Status: status}
	}
	switch v := entity.(type) {
	case *networks.Network:
		shared := networks.NetworkSharing.With(st, v, c.ProjectID) || networks.ExternalFor(st, v, c.ProjectID)
		return row(string(v.ID), v.Name, v.ProjectID, "ACTIVE", shared, n.Networks.Shows(st, c, v))
	case *networks.Port:
		return row(string(v.ID), v.Name, v.ProjectID, string(v.Status), false, n.Ports.Shows(st, c, v))
	case *networks.FloatingIP:
		return row(string(v.ID), v.Address.String(), v.ProjectID, string(networks.FloatingIPStatus(st, v)), false,
			n.FloatingIPs.Shows(st, c, v))
	case *networks.Balancer:
		return row(string(v.ID), v.Name, v.ProjectID, "", false,
			c.Can(balancer.Balancers.Get, policy.Target{ProjectID: v.ProjectID}))
	case *networks.Router:
		return row(string(v.ID), v.Name, v.ProjectID, "ACTIVE", false, n.Routers.Shows(st, c, v))
	case *networks.SecurityGroup:
		return row(string(v.ID), v.Name, v.ProjectID, "", networks.GroupSharing.With(st, v, c.ProjectID),
			n.SecurityGroups.Shows(st, c, v))
	case *images.Image:
		shared := v.Visibility == "public" || v.Visibility == "community" || images.ImageShared(st, v, c.ProjectID)
		return row(string(v.ID), v.Name, v.ProjectID, string(v.Status), shared, image.Shows(st, c, v))
	case *volumes.Snapshot:
		name := ""
		if v.Name != nil {
			name = *v.Name
		}
		return row(string(v.ID), name, v.ProjectID, string(v.Status), false,
			c.Can(volume.RuleShowSnapshot, policy.Target{UserID: v.UserID, ProjectID: v.ProjectID}))
	}
	return nil
}

// resourceChange returns the view of a change of a resource. One that the caller no longer sees is deleted.
func (f *feed) resourceChange(st state.Reader, before, now any) (view any, deleted bool) {
	if row := f.resource(st, now); row != nil {
		return row, false
	}
	if row := f.resource(st, before); row != nil {
		return row, true
	}
	return nil, false
}

// sharingChange returns the view of an image after a change of one of its members.
func (f *feed) sharingChange(st state.Reader, m *images.ImageMember, removed bool) (view any, deleted bool) {
	if i := images.GetImage(st, m.ImageID); i != nil {
		if row := f.resource(st, i); row != nil {
			return row, false
		}
	}
	if removed && m.ProjectID == f.caller.ProjectID {
		return &api.ResourceRow{ID: string(m.ImageID)}, true
	}
	return nil, false
}

// addShared adds the object of a share that concerns the caller, or did so before.
func (l *line) addShared(v *networks.Share, before any) {
	concerns := func(v *networks.Share) bool {
		return v != nil && (v.Target == networks.Everyone || v.Target == l.caller.ProjectID)
	}
	if old, _ := before.(*networks.Share); !concerns(v) && !concerns(old) {
		return
	}
	add := func(table string, id, entity any, exists bool) {
		l.add(table, id, func() (any, bool) {
			if exists && l.resource(l.st, entity) != nil {
				return l.resourceChange(l.st, nil, entity)
			}
			return &api.ResourceRow{ID: v.ObjectID}, true
		})
	}
	switch v.Type {
	case "network":
		n := networks.GetNetwork(l.st, structs.NetworkID(v.ObjectID))
		add("networks", structs.NetworkID(v.ObjectID), n, n != nil)
	case "security_group":
		g := networks.GetSecurityGroup(l.st, structs.SecurityGroupID(v.ObjectID))
		add("security_groups", structs.SecurityGroupID(v.ObjectID), g, g != nil)
	}
}
