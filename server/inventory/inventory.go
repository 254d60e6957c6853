// Package inventory answers what a project or user owns and what uses a resource, across all services of one region,
// and purges projects. Its callers authorize the requests.
//
// A new table with an owner needs an entry in kinds. A new reference to a resource needs a line in uses.go.
package inventory

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxListed limits the resources that a group names.
const maxListed = 100

// list collects resources by their kind.
type list struct {
	rd     state.Reader
	groups []api.ResourceGroup
}

func newList(rd state.Reader) *list { return &list{rd: rd, groups: []api.ResourceGroup{}} }

func (l *list) add(kind, fate string, r api.Resource) {
	i := slices.IndexFunc(l.groups, func(g api.ResourceGroup) bool { return g.Kind == kind })
	if i < 0 {
		i = len(l.groups)
		l.groups = append(l.groups, api.ResourceGroup{Region: regions.Own(l.rd), Kind: kind, Fate: fate})
	}
	g := &l.groups[i]
	g.Count++
	if g.Count <= maxListed {
		g.Resources = append(g.Resources, r)
	}
}

// OfProject lists the resources of a project, without parts such as the rules of a security group.
func OfProject(rd state.Reader, project structs.ProjectID) []api.ResourceGroup {
	return listProject(rd, project, nil)
}

// key names a resource of any kind.
type key struct{ kind, id string }

func listProject(rd state.Reader, project structs.ProjectID, reasons map[key]string) []api.ResourceGroup {
	l := newList(rd)
	for _, k := range kinds {
		for entity := range k.owned(rd, project) {
			r := describe(entity)
			r.Reason = reasons[key{k.name, r.ID}]
			l.add(k.name, k.fate, r)
		}
	}
	return l.groups
}

// OfUser lists the key pairs of a user, the jobs that act as the user, and the instances, volumes and valid
// certificates that the user has created.
func OfUser(rd state.Reader, user structs.UserID) []api.ResourceGroup {
	l := newList(rd)
	for k := range instances.Keypairs(rd, user) {
		l.add("keypair", api.FateDeleted, describe(k))
	}
	stays := func(kind string, owner structs.UserID, entity any) {
		if owner == user {
			l.add(kind, api.FateStays, describe(entity))
		}
	}
	for j := range jobs.All(rd) {
		stays("job", j.Owner.UserID, j)
	}
	for r := range jobs.ActiveRollouts(rd) {
		stays("rollout", r.Owner.UserID, r)
	}
	for ins := range instances.AllInstances(rd) {
		stays("instance", ins.UserID, ins)
	}
	for v := range volumes.Volumes(rd) {
		stays("volume", v.UserID, v)
	}
	for c := range state.From[authorities.Certificate](rd, "issued_certificates", "") {
		switch {
		case c.RevokedAt != 0 || c.UserID != user:
		case c.Usage == authorities.Client: // authority.KeepRevoking revokes it
			l.add("issued-certificate", api.FateDeleted, describe(c))
		default:
			l.add("issued-certificate", api.FateStays, describe(c))
		}
	}
	return l.groups
}

// describe returns an entity as lists show it. Most entities have the fields ID, Name and ProjectID.
func describe(entity any) api.Resource {
	r := api.Resource{ID: field(entity, "ID"), Name: field(entity, "Name"), ProjectID: field(entity, "ProjectID")}
	switch v := entity.(type) {
	case *jobs.Job, *jobs.Rollout:
		r.ID = field(v, "Job")
	case *jobs.Version:
		r.ID = fmt.Sprintf("%s/%d", v.Job, v.Number)
	case *networks.FloatingIP:
		r.Name = v.Address.String()
	case *images.ImageMember, *ec2s.Import:
		r.ID = field(v, "ImageID")
	case *instances.Orphan:
		if v.Kept != nil {
			return describe(v.Kept)
		}
		r = describe(v.Guest.Origin)
		r.ID = string(v.Guest.InstanceID)
	case *instances.DiskLoss:
		r.ID = string(v.InstanceID)
	case *volumes.KeptRoot:
		r.ID = string(v.VolumeID)
	case *object:
		r.ID = v.bucket.Name + "/" + v.Key
	}
	r.ID = cmp.Or(r.ID, r.Name, r.ProjectID)
	return r
}

// field returns a string or *string of the struct that entity points to, or "" if it has none with the name.
func field(entity any, name string) string {
	v := reflect.Indirect(reflect.ValueOf(entity).Elem().FieldByName(name))
	if v.Kind() != reflect.String {
		return ""
	}
	return v.String()
}
