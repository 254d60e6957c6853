package ec2s

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// sideTable has at most one record for each entity of another table, under the same id.
type sideTable[T any] struct {
	*state.Table[T]
	of string
	id func(*T) string
}

func newSideTable[T any](name, of string, id func(*T) string) sideTable[T] {
	t := sideTable[T]{state.NewTable(name, func(v *T) []string { return []string{id(v)} }), of, id}
	state.AfterDelete(of, func(tx *state.Txn, id []string) { t.Delete(tx, id...) })
	return t
}

// set writes a record. Without its entity the error is structs.IsChanged, so that the request is made again.
func (t sideTable[T]) set(tx *state.Txn, v *T) (fsm.None, error) {
	if !state.Has(tx, t.of, t.id(v)) {
		return fsm.None{}, structs.Changedf("Another request has changed the resource, or used its quota.")
	}
	t.Put(tx, v)
	return fsm.None{}, nil
}

// Launch is what the request for an instance has said that the instance does not keep.
type Launch struct {
	structs.Meta
	ID          structs.InstanceID `codec:"id"`
	ImageID     structs.ImageID    `codec:"img"`
	ClientToken string             `codec:"t,omitempty"`
	Monitoring  bool               `codec:"mon,omitempty"`
}

var launchTable = newSideTable("ec2_launches", "instances", func(l *Launch) string { return string(l.ID) })

// GetLaunch returns the record of an instance, which is empty if another API has created the instance.
func GetLaunch(r state.Reader, id structs.InstanceID) *Launch {
	return cmp.Or(launchTable.Get(r, string(id)), &Launch{})
}

// LaunchSet stores a Launch.
var LaunchSet = fsm.RegisterOnce(529, "ec2-launch", launchTable.set)

// ImageOf returns the image of an instance, also of one that boots from a volume, or "".
func ImageOf(r state.Reader, ins *instances.Instance) structs.ImageID {
	if a := volumes.RootDisk(r, ins.ID); a != nil {
		// A volume from a snapshot names the image that its ancestor was made from.
		if v := a.Volume(r); v.Origin.SnapshotID == "" || GetLaunch(r, ins.ID).ImageID == "" {
			return structs.ImageID(v.ImageMetadata["image_id"])
		}
	}
	return cmp.Or(ins.ImageID, GetLaunch(r, ins.ID).ImageID)
}

// PlacementGroupRequest names a new server group.
type PlacementGroupRequest struct {
	ID structs.ServerGroupID `codec:"id"`
}

// PlacementGroupCheck refuses the batch that creates a server group, if its project has another with the name.
var PlacementGroupCheck = fsm.RegisterOnce(530, "ec2-placement-group",
	func(tx *state.Txn, r *PlacementGroupRequest) (fsm.None, error) {
		g := cmp.Or(instances.GetServerGroup(tx, r.ID), &instances.ServerGroup{})
		for other := range instances.ServerGroups(tx, g.ProjectID) {
			if other.Name == g.Name && other.ID != g.ID {
				return fsm.None{}, Refuse(structs.KindConflict, "InvalidPlacementGroup.Duplicate",
					"The placement group '%s' already exists.", g.Name)
			}
		}
		return fsm.None{}, nil
	})
