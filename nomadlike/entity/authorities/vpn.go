package authorities

import (
	"cmp"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// VPN lists what was made for the VPN of a project. These are ordinary resources, and any of them may be gone.
type VPN struct {
	structs.Meta
	ProjectID     structs.ProjectID       `codec:"p"`
	InstanceID    structs.InstanceID      `codec:"ins"`
	NetworkID     structs.NetworkID       `codec:"net"`
	PortID        structs.PortID          `codec:"port"`
	GroupID       structs.SecurityGroupID `codec:"g"`
	FloatingIPID  structs.FloatingIPID    `codec:"fip"`
	RouterID      structs.RouterID        `codec:"router"`
	Route         networks.Route          `codec:"route"` // to the addresses of the VPN's clients
	CertificateID string                  `codec:"cert"`
	CreatedAt     structs.Time            `codec:"at"`
}

var vpnTable = state.NewTable("vpns", func(v *VPN) []string { return []string{string(v.ProjectID)} })

// GetVPN returns the VPN of a project, or nil.
func GetVPN(r state.Reader, p structs.ProjectID) *VPN { return vpnTable.Get(r, string(p)) }

// VPNs iterates over those of all projects.
func VPNs(r state.Reader) iter.Seq[*VPN] { return vpnTable.All(r) }

// VPNPut stores a VPN. The error is structs.IsChanged unless its ModifyIndex is that of the stored one, or 0 for none.
var VPNPut = fsm.RegisterOnce(683, "vpn-put", func(tx *state.Txn, v *VPN) (fsm.None, error) {
	if cmp.Or(GetVPN(tx, v.ProjectID), &VPN{}).ModifyIndex != v.ModifyIndex {
		return fsm.None{}, structs.Changedf("Another request has changed the project's VPN.")
	}
	vpnTable.Put(tx, v)
	return fsm.None{}, nil
})

// VPNDelete removes the record of a project's VPN, if that has the InstanceID.
var VPNDelete = fsm.Register(684, "vpn-delete", func(tx *state.Txn, v *VPN) (fsm.None, error) {
	if old := GetVPN(tx, v.ProjectID); old != nil && old.InstanceID == v.InstanceID {
		vpnTable.Delete(tx, string(v.ProjectID))
	}
	return fsm.None{}, nil
})
