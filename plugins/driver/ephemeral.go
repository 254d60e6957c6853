package driver

// EphemeralDisk is a local disk that begins with an empty file system.
type EphemeralDisk struct {
	GiB        int64
	FileSystem string // ext2, ext3, ext4, xfs, vfat or ntfs; "" is the driver's choice
}

// Ephemerals returns the ephemeral disks in the guest's order.
func (s *InstanceSpec) Ephemerals() []EphemeralDisk { return s.EphemeralDisks }
