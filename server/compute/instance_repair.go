package compute

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleRepair is for what nova-manage does to an instance, for which Nova has no rule.
var RuleRepair = policy.Define("kilonova:instances:repair", policy.Admin)

// deviceProperties are the image properties that can change after the build. The others decide the place of
// the instance, or what is on its disks.
var deviceProperties = strings.Fields(`hw_boot_menu hw_cdrom_bus hw_disk_bus hw_input_bus hw_machine_type hw_pmu
	hw_pointer_model hw_qemu_guest_agent hw_rng_model hw_scsi_model hw_sound_model hw_time_hpet hw_usb_model
	hw_video_model hw_video_ram hw_vif_model hw_vif_multiqueue_enabled hw_viommu_model hw_virtio_packed_ring
	hw_watchdog_action`)

// DeviceProperties returns those image properties of an instance that ChangeImageProperties can set.
func DeviceProperties(ins *instances.Instance) map[string]string {
	props := maps.Clone(ins.ImageProps)
	maps.DeleteFunc(props, func(key, _ string) bool { return !slices.Contains(deviceProperties, key) })
	return props
}

// ChangeImageProperties sets image properties of a stopped or shelved instance; "" removes one.
func (s *Service) ChangeImageProperties(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	changes map[string]string) error {
	rd, ins, err := s.Instance(ctx, caller, RuleRepair, id)
	if err != nil {
		return err
	}
	props := map[string]string{}
	maps.Copy(props, ins.ImageProps)
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if !slices.Contains(deviceProperties, key) {
			return invalid("The image property %q cannot be changed (want one of %s).", key,
				strings.Join(deviceProperties, ", "))
		}
		if props[key] = changes[key]; changes[key] == "" {
			delete(props, key)
		}
	}
	if h := instances.GetHost(rd, ins.HostID); h != nil && h.Methods != nil && !slices.Contains(h.Methods, "Redefine") {
		return conflict("The driver of the instance's host cannot change the hardware of a guest.")
	}
	if err := checkRebuildHardware(rd, ins, props); err != nil {
		return err
	}
	_, err = commands.ImagePropsSet.Propose(ctx, s.core,
		&instances.ImagePropsRequest{ID: id, Props: props, IfIndex: ins.ModifyIndex, Now: s.Time()})
	return err
}

// RefreshVolume has the next start of a stopped or shelved instance connect an external volume anew.
func (s *Service) RefreshVolume(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	volume structs.VolumeID) error {
	if _, _, err := s.Instance(ctx, caller, RuleRepair, id); err != nil {
		return err
	}
	_, err := commands.VolumeRefresh.Propose(ctx, s.core, &instances.VolumeRefreshRequest{ID: id, VolumeID: volume})
	return err
}
