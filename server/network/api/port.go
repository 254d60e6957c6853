package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type portAttribute = attribute[networks.Port, networks.PortSpec]

func portAttributes() []portAttribute {
	type entity = networks.Port
	type spec = networks.PortSpec
	return append([]portAttribute{
		{name: "network_id", use: creates | sorts | required, filter: exactly,
			get: func(_ view, p *entity) any { return string(p.NetworkID) },
			set: with(uuid[structs.NetworkID], func(p *spec, id structs.NetworkID) { p.Port.NetworkID = id })},
		{name: "admin_state_up", use: creates | updates | sorts, def: true, filter: asBool,
			get: func(_ view, p *entity) any { return !p.AdminDown },
			set: with(inverted, func(p *spec, down bool) { p.Port.AdminDown = down })},
		{name: "mac_address", use: creates | updates | sorts, def: unset, filter: asMAC,
			get: func(_ view, p *entity) any { return p.MAC },
			set: with(portMAC, func(p *spec, mac string) { p.Port.MAC = mac })},
		{name: "fixed_ips", use: creates | updates, def: unset, filter: asFixedIP,
			get:    func(_ view, p *entity) any { return fixedIPsOf(p.FixedIPs) },
			set:    with(list(fixedIPWish), setFixedIPs),
			absent: func(p *spec) { p.AutoAddresses = true }},
		{name: "device_id", use: creates | updates | sorts, def: "", filter: exactly,
			get: func(_ view, p *entity) any { return p.DeviceID },
			set: with(text(255), func(p *spec, id string) { p.Port.DeviceID = id })},
		{name: "device_owner", use: creates | updates | sorts, def: "", filter: exactly,
			get: func(_ view, p *entity) any { return p.DeviceOwner },
			set: with(text(255), func(p *spec, owner string) { p.Port.DeviceOwner = owner })},
		{name: "status", use: sorts, filter: exactly, get: func(_ view, p *entity) any { return string(p.Status) }},
		{name: "allowed_address_pairs", use: creates | updates, def: unset, get: addressPairs,
			set: with(list(addressPair), func(p *spec, pairs []networks.AddressPair) { p.Port.AddressPairs = pairs })},
		{name: "extra_dhcp_opts", use: creates | updates, def: nil, get: dhcpOptions,
			set: with(list(dhcpOption), setDHCPOptions)},
		{name: "ip_allocation", use: sorts, filter: exactly, get: func(_ view, p *entity) any {
			if len(p.FixedIPs) == 0 {
				return "none"
			}
			return "immediate"
		}},
		qosPolicyID(func(p *spec) *entity { return &p.Port },
			func(p *entity) *structs.QoSPolicyID { return &p.QoSPolicyID }),
		{name: "qos_network_policy_id", get: func(v view, p *entity) any {
			if n := networks.GetNetwork(v, p.NetworkID); n != nil {
				return orNull(n.QoSPolicyID)
			}
			return nil
		}},
		{name: "trunk_details", use: sparse, get: trunkDetails},
		{name: "port_security_enabled", use: creates | updates, def: unset,
			get: func(_ view, p *entity) any { return !p.NoSecurity },
			set: with(inverted, func(p *spec, off bool) { p.Port.NoSecurity = off })},
		{name: "security_groups", use: creates | updates, def: unset, filter: exactly,
			get: func(_ view, p *entity) any { return plain(p.Groups) },
			set: with(list(uuid[structs.SecurityGroupID]),
				func(p *spec, groups []structs.SecurityGroupID) { p.Port.Groups = groups }),
			absent: func(p *spec) { p.DefaultGroup = true }},
		{name: "tags", use: creates, def: []string{}, filter: exactly,
			get: func(_ view, p *entity) any { return plain(p.Tags) },
			set: with(unique(text(255)), func(p *spec, tags []string) { p.Port.Tags = tags })},
	}, bindingAttributes()...)
}

// fixedIP is an address of a port in JSON.
type fixedIP struct {
	SubnetID structs.SubnetID `json:"subnet_id"`
	Address  netip.Addr       `json:"ip_address"`
}

// fixedIPsOf returns addresses in Neutron's order, which is that of their text.
func fixedIPsOf(ips []networks.FixedIP) []fixedIP {
	all := []fixedIP{}
	for _, ip := range slices.SortedFunc(slices.Values(ips), network.ByAddressText) {
		all = append(all, fixedIP(ip))
	}
	return all
}

func setFixedIPs(p *networks.PortSpec, wishes []networks.FixedIP) {
	p.Port.FixedIPs = network.KeepOrder(p.Port.FixedIPs, wishes)
}

// fixedIPWish decodes the wish for an address: the address, the subnet, or both.
func fixedIPWish(raw any) (ip networks.FixedIP, err error) {
	o, err := object(raw, "subnet_id", "ip_address")
	if err != nil {
		return ip, err
	}
	if len(o) == 0 {
		return ip, fmt.Errorf("a fixed IP needs a subnet_id or an ip_address")
	}
	if id, has := o["subnet_id"]; has {
		if ip.SubnetID, err = uuid[structs.SubnetID](id); err != nil {
			return ip, err
		}
	}
	if a, has := o["ip_address"]; has {
		ip.Address, err = address(a)
	}
	return ip, err
}

// fixedIPFilter is a filter by fixed_ips, whose value is itself KEY=VALUE.
type fixedIPFilter struct{ key, value string }

func asFixedIP(text string) (any, error) {
	key, value, ok := strings.Cut(text, "=")
	if !ok || !slices.Contains([]string{"ip_address", "subnet_id", "ip_address_substr"}, key) {
		return nil, fmt.Errorf("%s is not a filter of fixed_ips (want ip_address=, ip_address_substr= or subnet_id=)",
			show(text))
	}
	if key == "ip_address" {
		if a, err := netip.ParseAddr(value); err == nil {
			value = a.String()
		}
	}
	return fixedIPFilter{key, value}, nil
}

// matchesFixedIPs reports whether the addresses match one value of each key of the filters.
func matchesFixedIPs(ips []fixedIP, filters []any) bool {
	met := map[string]bool{}
	for _, raw := range filters {
		f, _ := raw.(fixedIPFilter)
		met[f.key] = met[f.key] || slices.ContainsFunc(ips, f.matches)
	}
	for _, ok := range met {
		if !ok {
			return false
		}
	}
	return true
}

func (f fixedIPFilter) matches(ip fixedIP) bool {
	switch f.key {
	case "subnet_id":
		return string(ip.SubnetID) == f.value
	case "ip_address":
		return ip.Address.String() == f.value
	}
	return strings.Contains(ip.Address.String(), f.value)
}

// allowedPair is an allowed address pair in JSON.
type allowedPair struct {
	MAC     string `json:"mac_address"`
	Address string `json:"ip_address"`
}

func addressPairs(_ view, p *networks.Port) any {
	all := []allowedPair{}
	for _, pair := range p.AddressPairs {
		all = append(all, allowedPair{cmp.Or(pair.MAC, p.MAC), cmp.Or(pair.Text, shortPrefix(pair.Prefix))})
	}
	return all
}

// shortPrefix formats a prefix, without the length if it is a single address.
func shortPrefix(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}

func addressPair(raw any) (pair networks.AddressPair, err error) {
	o, err := object(raw, "ip_address!", "mac_address")
	if err != nil {
		return pair, err
	}
	if pair.Prefix, err = cidrOrAddress(o["ip_address"]); err != nil {
		return pair, err
	}
	if o["ip_address"] != shortPrefix(pair.Prefix) { // Terraform compares the text
		pair.Text, _ = o["ip_address"].(string)
	}
	if mac, has := o["mac_address"]; has {
		pair.MAC, err = macAddress(mac)
	}
	return pair, err
}

// extraOption is a DHCP option in JSON.
type extraOption struct {
	Name      string `json:"opt_name"`
	Value     string `json:"opt_value"`
	IPVersion int    `json:"ip_version"`
}

func dhcpOptions(_ view, p *networks.Port) any {
	all := []extraOption{}
	for _, o := range p.DHCPOptions {
		all = append(all, extraOption(o))
	}
	return all
}

// optionChange is a DHCP option of a request. A null value removes the option.
type optionChange struct {
	networks.DHCPOption
	remove bool
}

func dhcpOption(raw any) (c optionChange, err error) {
	o, err := object(raw, "opt_name!", "opt_value!", "ip_version")
	if err != nil {
		return c, err
	}
	c.IPVersion, c.remove = 4, o["opt_value"] == nil
	if c.Name, err = text(64)(o["opt_name"]); err != nil {
		return c, err
	}
	if c.Value, err = optional(text(255))(o["opt_value"]); err != nil {
		return c, err
	}
	if version, has := o["ip_version"]; has {
		c.IPVersion, err = ipVersion(version)
	}
	blank := c.Name == "router" || c.Name == "classless-static-route" // the only options without a value
	if err == nil && (c.Name == "" || c.Value == "" && !c.remove && !blank || strings.ContainsAny(c.Name+c.Value,
		"\r\n")) {
		return c, fmt.Errorf("%s needs a name and a value of one line", show(raw))
	}
	return c, err
}

// setDHCPOptions replaces the options that a request names, and keeps the others.
func setDHCPOptions(p *networks.PortSpec, changes []optionChange) {
	options := slices.Clone(p.Port.DHCPOptions)
	for _, c := range changes {
		options = slices.DeleteFunc(options, func(o networks.DHCPOption) bool {
			return o.Name == c.Name && o.IPVersion == c.IPVersion
		})
		if !c.remove {
			options = append(options, c.DHCPOption)
		}
	}
	p.Port.DHCPOptions = options
}

// profileOf returns the profile of a binding, which is stored as JSON.
func profileOf(b *networks.Binding) any {
	if len(b.Profile) == 0 {
		return struct{}{}
	}
	return json.RawMessage(b.Profile)
}
