package config

// VPN is the vpn block within server.
type VPN struct {
	// The name or id of the public image that the [VPNs of projects](vpn.md) boot. Without it there are none.
	Image string `hcl:"image,optional"`
	// The name or id of their flavor.
	Flavor string `hcl:"flavor,optional" unset:"m1.tiny"`
}
