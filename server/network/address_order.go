package network

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// ByAddressText compares addresses in the order of Neutron's answers.
func ByAddressText(a, b networks.FixedIP) int {
	return strings.Compare(a.Address.String(), b.Address.String())
}

// KeepOrder returns the wishes with the stored addresses in their stored order, if they arrive sorted.
// Clients send back the sorted list, which must not change the first address: a guest gets that one
// by DHCP, and a gateway translates to it.
func KeepOrder(stored, wishes []networks.FixedIP) []networks.FixedIP {
	position := func(wish networks.FixedIP) int {
		return slices.IndexFunc(stored, func(ip networks.FixedIP) bool { return ip.Address == wish.Address })
	}
	wishes = slices.Clone(wishes)
	kept := slices.DeleteFunc(slices.Clone(wishes), func(wish networks.FixedIP) bool { return position(wish) < 0 })
	if !slices.IsSortedFunc(kept, ByAddressText) {
		return wishes
	}
	slices.SortFunc(kept, func(a, b networks.FixedIP) int { return position(a) - position(b) })
	for i, wish := range wishes {
		if position(wish) >= 0 {
			wishes[i], kept = kept[0], kept[1:]
		}
	}
	return wishes
}
