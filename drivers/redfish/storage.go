package redfish

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/schemas"
)

// storage is what a BMC says of a machine's disks. It is reliable only while a system runs on the machine.
type storage struct {
	sizes    []int64          // of the disks that a system must see: volumes, and drives outside of them
	drives   map[string]int64 // serial number to size
	offline  []string         // drives that no system can write
	unfilled []string         // drives with space outside of their volumes
	unclear  []string         // controllers that do not say how their volumes use the drives
}

var offlineStates = []schemas.State{schemas.StandbyOfflineState, schemas.StandbySpareState,
	schemas.UnavailableOfflineState, schemas.DisabledState}

func (b *bmc) storage() (*storage, error) {
	controllers, err := b.system.Storage()
	if err != nil {
		return nil, fmt.Errorf("read the storage: %w", err)
	}
	s := &storage{drives: map[string]int64{}}
	for _, c := range controllers {
		if err := s.add(c); err != nil {
			return nil, fmt.Errorf("read the storage %s: %w", c.ID, err)
		}
	}
	slices.Sort(s.offline)
	slices.Sort(s.unfilled)
	return s, nil
}

func (s *storage) add(c *schemas.Storage) error {
	volumes, volumesErr := c.Volumes()
	drives, err := c.Drives()
	if err = cmp.Or(err, volumesErr); err != nil {
		return err
	}
	for _, v := range volumes {
		s.sizes = append(s.sizes, byteCount(v.CapacityBytes))
	}
	usages, err := driveUsages(volumes, drives)
	if err != nil {
		return err
	}
	for _, d := range drives {
		size := byteCount(d.CapacityBytes)
		used, inVolume := usages[d.ODataID]
		spare := d.HotspareType != "" && d.HotspareType != schemas.NoneHotspareType
		switch {
		case size == 0 || d.Status.State == schemas.AbsentState: // an empty bay
			continue
		case spare || slices.Contains(offlineStates, d.Status.State):
			s.offline = append(s.offline, c.ID+"/"+d.ID)
		case len(volumes) > 0 && len(usages) == 0:
			s.unclear = append(s.unclear, c.ID)
		case !inVolume:
			s.sizes = append(s.sizes, size)
		case used.fills(size):
		case used.estimated:
			s.unclear = append(s.unclear, c.ID)
		default:
			s.unfilled = append(s.unfilled, c.ID+"/"+d.ID)
		}
		if d.SerialNumber != "" {
			s.drives[strings.TrimSpace(d.SerialNumber)] = size
		}
	}
	return nil
}

// byteCount returns the capacity of a drive or volume, or 0 if the BMC does not say.
func byteCount(capacity *int) int64 { return int64(gofish.Deref(capacity)) }

func (s *storage) bytes() (sum int64) {
	for _, size := range s.sizes {
		sum += size
	}
	return sum
}
