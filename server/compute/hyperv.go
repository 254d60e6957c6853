package compute

import (
	"context"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/hypervkeys"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// This file refuses what the driver of a guest on Hyper-V would refuse after the request was accepted.

// hyperVGeneration returns the generation of an instance's guest, or 0 if it has none on Hyper-V.
func hyperVGeneration(ins *instances.Instance) int {
	if ins.HostID == "" || ins.Machine == nil || !strings.HasPrefix(ins.Machine.Type, "hyperv-") {
		return 0
	}
	return hypervkeys.GenerationOf(ins.Machine.Type)
}

// checkHyperVHotplug refuses to add or remove an interface while a guest of generation 1 is on.
func checkHyperVHotplug(ins *instances.Instance) error {
	if hyperVGeneration(ins) == 1 && ins.VM != instances.VMStopped {
		return invalid("Instance %s is a Hyper-V machine of generation 1, which gets and loses interfaces only while "+
			"it is off. Stop it first.", ins.ID)
	}
	return nil
}

// checkHyperVKeys refuses a new flavor or image. generation is the one that stays, or 0 for a rebuild.
func checkHyperVKeys(ins *instances.Instance, f *instances.Flavor, imageProps map[string]string, generation int) error {
	if hyperVGeneration(ins) == 0 {
		return nil
	}
	keys, err := hypervkeys.Parse(imageProps, f.ExtraSpecs)
	if err == nil {
		err = keys.Check(keys.Generation(generation))
	}
	if err != nil {
		return invalid("Invalid flavor or image: %v.", err)
	}
	return nil
}

func checkHyperVRescue(ins *instances.Instance, imageProps map[string]string) error {
	generation := hyperVGeneration(ins)
	if generation == 0 {
		return nil
	}
	if err := hypervkeys.CheckRescue(imageProps, generation); err != nil {
		return invalid("Instance %s cannot be rescued: %v.", ins.ID, err)
	}
	return nil
}

// hyperVVolumeTimeout is how long a request waits for the host. The attachment goes on afterwards.
const hyperVVolumeTimeout = 30 * time.Second

// awaitHyperVVolume returns the host's refusal of a new disk. Cinder names the protocol, access mode and
// limits of a volume only when a host connects to it, which is before the guest is changed.
func awaitHyperVVolume(ctx context.Context, core nomadlike.Core, ins *instances.Instance, id structs.VolumeID,
	requestID string) error {
	if hyperVGeneration(ins) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hyperVVolumeTimeout)
	defer cancel()
	if _, err := core.Read(ctx); err != nil { // this server's state may lack the disk
		return nil
	}
	for {
		watch := state.NewWatchSet()
		a := volumes.DiskOf(core.Stale().Watching(watch), ins.ID, id)
		if a == nil || a.Disk.Pending == nil || watch.Wait(ctx) != nil {
			break
		}
	}
	for op := range instances.OperationsOfInstance(core.Stale(), ins.ID) {
		if op.RequestID == requestID && op.Args.VolumeID == id && wasRefused(op) {
			return invalid("Invalid volume: %s", op.Error)
		}
	}
	return nil
}
