package redfish

import (
	"slices"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/schemas"
)

// usage is the space that volumes take of a drive, with mirrors and parity.
type usage struct {
	bytes     int64
	estimated bool // bytes is a lower bound
}

// fills allows for a controller's metadata and rounding: 2 GiB, or 0.5% of a large drive.
func (u usage) fills(size int64) bool {
	return size-u.bytes <= max(2<<30, size/200)
}

// driveUsages returns those of a controller's drives that are in a volume, by their paths.
func driveUsages(volumes []*schemas.Volume, drives []*schemas.Drive) (map[string]usage, error) {
	usages := map[string]usage{}
	for _, v := range volumes {
		members, err := membersOf(v, drives)
		if err != nil {
			return nil, err
		}
		size := byteCount(v.CapacityBytes)
		data := dataDrives(v, float64(len(members)))
		unknown := data < 1 || size == 0
		if unknown {
			data = float64(len(members))
		}
		for _, d := range members {
			u := usages[d.ODataID]
			u.bytes += int64(float64(size) / data)
			u.estimated = u.estimated || unknown
			usages[d.ODataID] = u
		}
	}
	return usages, nil
}

// membersOf returns the drives of a volume. Some BMCs have only the links from drives to volumes.
func membersOf(volume *schemas.Volume, drives []*schemas.Drive) ([]*schemas.Drive, error) {
	members, err := volume.Drives()
	if err != nil || len(members) > 0 {
		return members, err
	}
	for _, d := range drives {
		volumes, err := d.Volumes()
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(volumes, func(v *schemas.Volume) bool { return v.ODataID == volume.ODataID }) {
			members = append(members, d)
		}
	}
	return members, nil
}

// dataDrives returns how many of a volume's n drives add to its capacity, or 0 if the BMC does not say.
func dataDrives(v *schemas.Volume, n float64) float64 {
	level := string(v.RAIDType)
	if level == "" {
		level = string(v.VolumeType) // of older BMCs
	}
	if n == 1 {
		return 1
	}
	switch level {
	case "RAID0", "RAID00", "NonRedundant":
		return n
	case "RAID1", "RAID1E", "RAID01", "RAID10", "RAID10E", "Mirrored", "SpannedMirrors":
		return n / 2
	case "RAID1Triple", "RAID10Triple":
		return n / 3
	case "RAID3", "RAID4", "RAID5":
		return n - 1
	case "RAID6":
		return n - 2
	case "RAID6TP":
		return n - 3
	}
	span := float64(gofish.Deref(v.MediaSpanCount)) // drives in each
	switch {
	case level == "RAID50" && span > 2:
		return n - n/span
	case level == "RAID60" && span > 2:
		return n - 2*n/span
	}
	return 0
}
