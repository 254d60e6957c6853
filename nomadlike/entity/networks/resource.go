package networks

import (
	"crypto/sha1"
	"encoding/binary"
	"encoding/hex"
	"net"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Resource has the attributes that all resources of the Network API share.
type Resource struct {
	ProjectID   structs.ProjectID `codec:"p,omitempty"`
	Name        string            `codec:"name,omitempty"`
	Description string            `codec:"desc,omitempty"`
	Tags        []string          `codec:"tags,omitempty"` // sorted
	// Revision rises with every change of the resource and of its parts.
	Revision  int64        `codec:"rev"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
}

// GetResource returns r. It gives generic code access to the embedded Resource.
func (r *Resource) GetResource() *Resource { return r }

// created sets the attributes of a new resource.
func (r *Resource) created(now structs.Time) {
	r.Revision, r.CreatedAt, r.UpdatedAt = 0, now, now
	slices.Sort(r.Tags)
}

// changed counts a change.
func (r *Resource) changed(now structs.Time) {
	r.Revision++
	r.UpdatedAt = now
	slices.Sort(r.Tags)
}

// checkIndex refuses a request that is based on an older version of an object than the state has.
// index is the ModifyIndex of that version; 0 accepts any.
func checkIndex(m structs.Meta, index uint64) error {
	if index != 0 && index != m.ModifyIndex {
		return structs.ErrChanged
	}
	return nil
}

// DeleteRequest removes a resource.
type DeleteRequest[ID ~string] struct {
	ID      ID           `codec:"id"`
	IfIndex uint64       `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
	Now     structs.Time `codec:"now"`
}

// stamp prepares a resource that is new if its ModifyIndex is 0, and else replaces old, which may be nil.
func stamp[T any, P interface {
	*T
	GetMeta() *structs.Meta
	GetResource() *Resource
}](v, old P, now structs.Time) error {
	switch index := v.GetMeta().ModifyIndex; {
	case old == nil && index == 0:
		v.GetResource().created(now)
	case old == nil || old.GetMeta().ModifyIndex != index:
		return structs.ErrChanged
	default:
		v.GetResource().changed(now)
	}
	return nil
}

// derivedID returns the id of something that a command creates as a consequence: a UUID (version 5
// in form) that depends on the id of its cause and its role alone.
func derivedID(cause, role string) string {
	sum := sha1.Sum([]byte("kilonova/" + role + "/" + cause))
	sum[6] = sum[6]&0x0f | 0x50
	sum[8] = sum[8]&0x3f | 0x80
	b := hex.EncodeToString(sum[:16])
	return b[:8] + "-" + b[8:12] + "-" + b[12:16] + "-" + b[16:20] + "-" + b[20:]
}

// derivedNumber returns a number that spreads evenly over the ids.
func derivedNumber(id string) uint64 {
	sum := sha1.Sum([]byte(id))
	return binary.BigEndian.Uint64(sum[:])
}

// derivedMAC returns the first MAC address to try for a port: Neutron's prefix and three bytes that
// derive from the port's id.
func derivedMAC(id structs.PortID, attempt int) string {
	n := derivedNumber(string(id)) + uint64(attempt)
	return net.HardwareAddr{0xfa, 0x16, 0x3e, byte(n >> 16), byte(n >> 8), byte(n)}.String()
}
