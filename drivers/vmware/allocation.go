package vmware

import (
	"cmp"
	"strconv"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const noLimit = -1

var shareLevels = map[string]string{"": "normal", "low": "low", "normal": "normal", "high": "high", "custom": "custom"}

// allocations returns a change that has a flavor's limits, reservations and shares. It sets all of them, so
// that a resize removes those of the former flavor.
func allocations(specs map[string]string) (change types.VirtualMachineConfigSpec, err error) {
	if change.CpuAllocation, err = allocation(specs, "quota:cpu_"); err == nil {
		change.MemoryAllocation, err = allocation(specs, "quota:memory_")
	}
	return change, err
}

func allocation(specs map[string]string, prefix string) (*types.ResourceAllocationInfo, error) {
	level, err := choose(prefix+"shares_level", specs[prefix+"shares_level"], shareLevels)
	number := func(name string, least int64) int64 {
		n, wrong := strconv.ParseInt(cmp.Or(specs[prefix+name], "0"), 10, 32)
		if wrong != nil || n < least {
			err = driver.Errorf(driver.KindInvalid, "invalid %s%s %q (want a number of at least %d)", prefix, name,
				specs[prefix+name], least)
		}
		return n
	}
	limit, reservation, shares := number("limit", noLimit), number("reservation", 0), number("shares_share", 0)
	if err == nil && (level == "custom") != (shares > 0) {
		err = driver.Errorf(driver.KindInvalid,
			"%[1]sshares_share and %[1]sshares_level=custom need each other", prefix)
	}
	return &types.ResourceAllocationInfo{Limit: new(cmp.Or(limit, noLimit)), Reservation: &reservation,
		Shares: &types.SharesInfo{Level: types.SharesLevel(level), Shares: int32(shares)}}, err
}
