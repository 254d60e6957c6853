package instances

// ScratchDisks are the ephemeral and swap disks that a user has asked for instead of the flavor's.
type ScratchDisks struct {
	Ephemeral []EphemeralDisk `codec:"eph,omitempty"`  // empty keeps the flavor's
	SwapMiB   int64           `codec:"swap,omitempty"` // 0 keeps the flavor's
}

// EphemeralDisk is a local disk that begins empty.
type EphemeralDisk struct {
	GiB        int64  `codec:"g"`
	FileSystem string `codec:"fs,omitempty"` // "" is the driver's choice
}

// EphemeralDisks returns the instance's ephemeral disks in the guest's order.
func (i *Instance) EphemeralDisks() []EphemeralDisk {
	switch {
	case i.Scratch != nil && len(i.Scratch.Ephemeral) > 0:
		return i.Scratch.Ephemeral
	case i.Flavor.EphemeralGiB > 0:
		return []EphemeralDisk{{GiB: i.Flavor.EphemeralGiB}}
	}
	return nil
}

// SwapMiB returns the size of the instance's swap disk: the size that the user asked for, but at
// most that of the current flavor.
func (i *Instance) SwapMiB() int64 {
	if i.Scratch != nil && i.Scratch.SwapMiB > 0 {
		return min(i.Scratch.SwapMiB, i.Flavor.SwapMiB)
	}
	return i.Flavor.SwapMiB
}
