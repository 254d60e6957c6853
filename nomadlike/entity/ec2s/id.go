package ec2s

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ShortID returns the id of a resource from its UUID, or "" for none. A router has the prefix vpc, a port eni,
// a security group sg, and an IPv4 subnet subnet.
func ShortID[S ~string](prefix string, uuid S) string {
	if digits := strings.ToLower(strings.ReplaceAll(string(uuid), "-", "")); digits != "" {
		return prefix + "-" + digits[:min(len(digits), 17)]
	}
	return ""
}

// DerivedUUID returns a UUID that depends on the parts alone, for something without a record of its own.
func DerivedUUID(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "/")))
	sum[6], sum[8] = sum[6]&0x0f|0x80, sum[8]&0x3f|0x80
	b := hex.EncodeToString(sum[:16])
	return b[:8] + "-" + b[8:12] + "-" + b[12:16] + "-" + b[16:20] + "-" + b[20:]
}

// SubnetVPC returns the VPC of a subnet, or "": a router of its project with an interface on it. The router with
// the gateway address comes first.
func SubnetVPC(r state.Reader, s *networks.Subnet) structs.RouterID {
	if s.Gateway.IsValid() {
		if p := networks.AddressOwner(r, s.ID, s.Gateway); p != nil && p.DeviceOwner == networks.OwnerRouterInterface {
			if v := networks.GetRouter(r, structs.RouterID(p.DeviceID)); v != nil && v.ProjectID == s.ProjectID {
				return v.ID
			}
		}
	}
	for v := range networks.ProjectRouters(r, s.ProjectID) {
		for _, p := range networks.RouterInterfaces(r, v.ID) {
			for _, ip := range p.FixedIPs {
				if ip.SubnetID == s.ID {
					return v.ID
				}
			}
		}
	}
	return ""
}

// PortVPC returns the VPC of a port and the subnet of its first IPv4 address. They are "" and nil for a port
// outside the VPCs of its project.
func PortVPC(r state.Reader, p *networks.Port) (structs.RouterID, *networks.Subnet) {
	for _, ip := range p.FixedIPs {
		if s := networks.GetSubnet(r, ip.SubnetID); s != nil && ip.Address.Is4() && s.ProjectID == p.ProjectID {
			if vpc := SubnetVPC(r, s); vpc != "" {
				return vpc, s
			}
		}
	}
	return "", nil
}
