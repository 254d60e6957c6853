package instances

import (
	"slices"
	"strings"

	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// PartitionPolicy says what happens to a guest when the lease of its host ends.
type PartitionPolicy string

// Partition policies.
const (
	PartitionKeep PartitionPolicy = "keep" // the guest continues to run
	PartitionStop PartitionPolicy = "stop" // the host cuts the guest's power
)

// OnPartition returns the instance's partition policy.
func (i *Instance) OnPartition() PartitionPolicy {
	if i.StopOnPartition {
		return PartitionStop
	}
	return PartitionKeep
}

// StopList names the guests that a host must stop when its lease ends. Of two lists of an epoch,
// the one with the higher index counts.
type StopList struct {
	Epoch     uint64               `codec:"e"`
	Index     uint64               `codec:"x"`
	Instances []structs.InstanceID `codec:"i"` // sorted
}

// StopListRequest is the message of Client.StopList. The answer confirms that the host's driver follows a list that is
// at least as new, and that has the instance.
type StopListRequest struct {
	HostID     structs.HostID     `codec:"h"`
	InstanceID structs.InstanceID `codec:"i"`
	List       StopList           `codec:"l"`
}

// StopClaims iterates over a host's claims for instances with the policy PartitionStop.
func StopClaims(r state.Reader, id structs.HostID) iter.Seq[*Claim] {
	return claimTable.Scan(r, "stop", string(id))
}

// Fence is the proof that a host runs no guests. It is constant.
type Fence struct {
	// Method is FenceStatement, FenceForcedDown or the type of a fence agent.
	Method string         `codec:"m"`
	UserID structs.UserID `codec:"u"` // "" if the leader fenced the host by itself
	Reason string         `codec:"r"`
	At     structs.Time   `codec:"t"`
}

// Values of Fence.Method for an operator's statement that the host is off.
const (
	FenceStatement  = "statement"
	FenceForcedDown = "forced_down"
)

// HostFenceRequest records a Fence. It is KindConflict unless the host has been down since
// DownSince, its StatusAt: a host that registered in between may run guests again.
type HostFenceRequest struct {
	HostID    structs.HostID `codec:"h"`
	DownSince structs.Time   `codec:"d"`
	Fence     Fence          `codec:"f"`
}

// CheckFenceable returns KindConflict if the host still has a lease.
func (h *Host) CheckFenceable() error {
	if h.Status == HostDown {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "Host %s is %s: only a host that is down can be fenced. "+
		"Wait until its lease has ended, or force it down.", h.Name, h.Status)
}

// StopsGuests reports whether the host can be relied on to stop the guests of its StopList.
func (h *Host) StopsGuests() bool { return h.SelfFences && h.DriverHealthy }

// HasLocalDisks reports whether the instance has a local root disk or ephemeral disks.
func (i *Instance) HasLocalDisks() bool { return !i.Flavor.RootOnVolume || len(i.EphemeralDisks()) > 0 }

// KeepsDisksOf reports whether the local disks of an instance outlive the host, because they are in Ceph.
func (h *Host) KeepsDisksOf(ins *Instance) bool { return len(h.PoolTraits()) > 0 && !ins.Encrypted() }

// PoolTraits returns the traits that name the pools of Ceph in which the host keeps local disks. These outlast it.
func (h *Host) PoolTraits() []string {
	return slices.DeleteFunc(slices.Clone(h.Traits), func(trait string) bool {
		return !strings.HasPrefix(trait, "CUSTOM_CEPH_POOL_")
	})
}

// ProvesOff reports whether the guest of an instance cannot run on the host once that is down.
func (h *Host) ProvesOff(ins *Instance) bool {
	return h.ForcedDown || h.Fence != nil || ins.StopOnPartition && h.StopsGuests()
}

// MayRunUnseen reports whether a guest of an instance may run on a host that has not learned of the
// latest changes of its ports. ins may be deleted, or nil if its record is gone.
func MayRunUnseen(r state.Reader, id structs.InstanceID, ins *Instance) bool {
	unproven := func(id structs.HostID) bool {
		h := GetHost(r, id)
		return h != nil && !h.ProvesOff(ins)
	}
	if ins != nil && !ins.Deleted() {
		return unproven(ins.HostID) && GetHost(r, ins.HostID).Status == HostDown
	}
	for o := range OrphansOf(r, id) {
		if h := GetHost(r, o.HostID); h != nil && h.Status == HostDown && h.Fence == nil && !h.ForcedDown {
			return true
		}
	}
	return ins != nil && ins.Cleanup && (unproven(ins.HostID) || unproven(ins.AlsoOn))
}
