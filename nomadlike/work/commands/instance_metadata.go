package commands

import (
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// settledStates are the vm_states in which metadata and tags may be changed.
var settledStates = []instances.VMState{instances.VMActive, instances.VMPaused, instances.VMSuspended,
	instances.VMStopped}

// checkSettled refuses an instance that is in none of them.
func checkSettled(ins *instances.Instance, action string) error {
	if !slices.Contains(settledStates, ins.VM) {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s while it is in vm_state %s", action,
			ins.ID, ins.VM)
	}
	return nil
}

// InstanceMetadata changes an instance's metadata; lock, state and quota are judged in the
// transaction that writes.
var InstanceMetadata = fsm.RegisterOnce(30, "instance-metadata",
	func(tx *state.Txn, r *instances.InstanceMetadataRequest) (instances.InstanceMetadata, error) {
		none := instances.InstanceMetadata{}
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return none, instances.NotFound(r.ID)
		}
		action := "update metadata"
		if r.Remove != "" {
			action = "delete metadata"
			if _, ok := old.Metadata[r.Remove]; !ok {
				return none, structs.Errorf(structs.KindNotFound, "Metadata item was not found")
			}
		}
		if old.Locked && !r.Admin {
			return none, structs.Errorf(structs.KindConflict, "Instance %s is locked", old.ID)
		}
		if err := checkSettled(old, action); err != nil {
			return none, err
		}
		ins := old.Copy()
		if r.Replace || ins.Metadata == nil {
			ins.Metadata = map[string]string{}
		}
		maps.Copy(ins.Metadata, r.Set)
		delete(ins.Metadata, r.Remove)
		if r.Remove == "" {
			if limit := instances.UserQuotaLimits(tx, ins.ProjectID, ins.UserID).MetadataItems; limit >= 0 &&
				int64(len(ins.Metadata)) > limit {
				return none, structs.Errorf(structs.KindQuota, "Maximum number of metadata items exceeds %d", limit)
			}
		}
		ins.UpdatedAt = r.Now
		instances.PutInstance(tx, ins)
		return instances.InstanceMetadata{Items: ins.Metadata}, nil
	})

// InstanceTags changes an instance's tags.
var InstanceTags = fsm.RegisterOnce(31, "instance-tags",
	func(tx *state.Txn, r *instances.InstanceTagsRequest) (instances.InstanceTags, error) {
		none := instances.InstanceTags{}
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return none, instances.NotFound(r.ID)
		}
		if err := checkSettled(old, r.Action); err != nil {
			return none, err
		}
		tags := slices.Sorted(slices.Values(r.Tags))
		if r.Change != instances.TagsReplace {
			if len(r.Tags) != 1 {
				return none, structs.Errorf(structs.KindInternal,
					"instance-tags: one tag is added or removed at a time, not %d", len(r.Tags))
			}
			at, found := slices.BinarySearch(old.Tags, r.Tags[0])
			tags = slices.Clone(old.Tags)
			switch {
			case r.Change == instances.TagRemove && !found:
				return none, structs.Errorf(structs.KindNotFound, "Server %s has no tag '%s'", old.ID, r.Tags[0])
			case r.Change == instances.TagRemove:
				tags = slices.Delete(tags, at, at+1)
			case len(tags) >= instances.MaxInstanceTags: // also for a tag that is there, as in Nova
				return none, structs.Errorf(structs.KindInvalid, "The number of tags exceeded the per-server limit %d",
					instances.MaxInstanceTags)
			case !found:
				tags = slices.Insert(tags, at, r.Tags[0])
			}
		}
		ins := old.Copy()
		ins.Tags = slices.Compact(tags)
		if len(ins.Tags) > instances.MaxInstanceTags {
			return none, structs.Errorf(structs.KindInvalid, "The number of tags exceeded the per-server limit %d",
				instances.MaxInstanceTags)
		}
		changed := !slices.Equal(ins.Tags, old.Tags)
		if changed {
			instances.PutInstance(tx, ins)
		}
		return instances.InstanceTags{Tags: ins.Tags, Changed: changed}, nil
	})
