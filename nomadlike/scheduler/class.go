package scheduler

import (
	"encoding/binary"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// classLayout is the version of ClassOf, in the top byte of each class. It must be increased
// whenever ClassOf hashes other properties. Classes computed by another version of Kilonova are
// then recognized and not used.
const classLayout = 2

// ClassOf returns a hash of all properties that a host reports and static filters read. Host.Class
// must be set to it when a host registers. The result is never 0. The cache computes the class
// itself if the stored one is 0 or has another classLayout. Zone and aggregates, which are not
// reported by the host, are in classKey.
func ClassOf(h *instances.Host) uint64 {
	f := fnv.New64a()
	b := appendString(nil, h.HypervisorType)
	b = binary.AppendVarint(b, h.HypervisorVersion)
	b = appendStrings(b, h.Architectures)
	b = appendStrings(b, h.Traits)
	b = appendString(appendString(appendString(b, h.CPUInfo.Arch), h.CPUInfo.Model), h.CPUInfo.Vendor)
	for _, n := range []int{h.CPUInfo.Sockets, h.CPUInfo.Cores, h.CPUInfo.Threads} {
		b = binary.AppendVarint(b, int64(n))
	}
	b = appendStrings(b, h.CPUInfo.Features)
	b = binary.AppendUvarint(b, uint64(len(h.Attributes)))
	for _, k := range slices.Sorted(maps.Keys(h.Attributes)) {
		b = appendString(appendString(b, k), h.Attributes[k])
	}
	f.Write(b)
	return f.Sum64()&(1<<56-1) | classLayout<<56
}

func appendStrings(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = appendString(b, s)
	}
	return b
}

// classKey has everything that static filters read of a host. Hosts with the same key get the same
// results.
type classKey struct {
	class uint64
	zone  string
	group int32 // 0 if no enabled filter reads groups
}

// classOf returns the stored class of a host if this version of ClassOf computed it, and computes
// it otherwise.
func classOf(h *instances.Host) uint64 {
	if h.Class>>56 == classLayout {
		return h.Class
	}
	return ClassOf(h)
}
