package operation

import (
	"cmp"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// timePerGiB asks for 8.5 MiB/s, which ten concurrent builds get from a link of 1 Gbit/s.
	timePerGiB = 2 * time.Minute
	// maxCopyTime is needed because the owner of an image chooses its virtual size.
	maxCopyTime = 24 * time.Hour
)

// CopyTime returns the time allowed to transfer or convert that much data.
func CopyTime(gib int64) time.Duration {
	return time.Duration(min(max(gib, 0), int64(maxCopyTime/timePerGiB))) * timePerGiB
}

// DataGiB returns OperationArgs.DataGiB for the proposer of an operation: the size of the image for a kind that
// boots one, and that of the local disks for one that saves or moves them. image is "" for the instance's own.
func DataGiB(r state.Reader, kind instances.OperationKind, ins *instances.Instance, image structs.ImageID) int64 {
	if !slices.ContainsFunc(Steps(kind), func(s Step) bool { return s.Copies }) {
		return 0
	}
	disks := ins.Flavor.Resources().DiskGiB
	img := images.GetImage(r, cmp.Or(image, ins.ShelvedImageID, ins.ImageID))
	if img == nil { // the host may still have a deleted image
		return max(disks, ins.ImageMinDisk)
	}
	size := max(img.Size, img.VirtualSize) >> 30
	switch {
	case fetchesImage(kind):
		return size
	case ins.Flavor.RootGiB == 0: // the root disk is as large as the image
		return disks + size
	}
	return disks
}

func fetchesImage(kind instances.OperationKind) bool {
	return slices.ContainsFunc(Steps(kind), func(s Step) bool { return s.Name == instances.StepImage })
}
