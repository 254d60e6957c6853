package vpn

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	_ "embed"
	"net"
	"net/netip"
	"slices"
	"text/template"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Spec describes a VPN. Every field has a default.
type Spec struct {
	NetworkID structs.NetworkID // the project's only one that a router connects to an external network
	Clients   netip.Prefix      // the addresses that clients get
	Port      uint16            // on the floating IP
	KeyName   string            // for logins to the instance
}

var defaultClients = netip.MustParsePrefix("100.96.0.0/24")

//go:embed boot.sh
var bootText string

var bootScript = template.Must(template.New("boot").Parse(bootText))

// site is a subnet with the router that is its gateway and has an external network.
type site struct {
	subnet *networks.Subnet
	router *networks.Router
}

// Create makes the VPN with all its parts, or nothing. It is KindConflict if the project has one.
func (s Service) Create(ctx context.Context, c policy.Caller, spec Spec) (Status, error) {
	spec.Clients = cmp.Or(spec.Clients, defaultClients).Masked()
	return s.change(ctx, c, func(ctx context.Context, r state.Reader) error {
		if authorities.GetVPN(r, c.ProjectID) != nil {
			return structs.Errorf(structs.KindConflict, "the project has a VPN already")
		}
		instance, err := s.machine(ctx, r, c)
		if err != nil {
			return err
		}
		at, err := findSite(r, c.ProjectID, spec.NetworkID)
		if err != nil {
			return err
		}
		if err := checkClients(r, at.router, spec.Clients); err != nil {
			return err
		}
		v := &authorities.VPN{ProjectID: c.ProjectID, NetworkID: at.subnet.NetworkID, RouterID: at.router.ID,
			Route: networks.Route{Destination: spec.Clients}, CreatedAt: s.Compute.Time()}
		if err := s.connect(ctx, c, v, at); err != nil {
			return err
		}
		if err := s.forward(ctx, c, v, at.router.ExternalID, netip.AddrPortFrom(netip.Addr{}, spec.Port)); err != nil {
			return err
		}
		if instance.UserData, err = s.userData(ctx, r, c, v); err != nil {
			return err
		}
		instance.KeyName, instance.Networks = spec.KeyName, []compute.NetworkRequest{{PortID: string(v.PortID)}}
		created, err := s.Compute.Create(ctx, c, instance)
		if err != nil {
			return err
		}
		v.InstanceID = created.IDs[0]
		return errorOf(authorities.VPNPut.Propose(ctx, s.Core, v))
	})
}

// machine returns the instance with the operator's image and flavor.
func (s Service) machine(ctx context.Context, r state.Reader, c policy.Caller) (spec compute.CreateSpec, err error) {
	o, lacks := s.Compute.VPN, func(setting, what string) error {
		return structs.Errorf(structs.KindNotSupported,
			"this cloud offers no VPN: its setting server.vpn.%s names no %s", setting, what)
	}
	spec = compute.CreateSpec{Name: Name, FlavorID: cmp.Or(o.Flavor, "m1.tiny")}
	if f := instances.FlavorByName(r, spec.FlavorID); f != nil {
		spec.FlavorID = string(f.ID)
	}
	all, err := s.Compute.Images.List(ctx, c, "")
	if err != nil {
		return spec, err
	}
	for img := range all {
		if (string(img.ID) == o.Image || img.Name == o.Image && o.Image != "") && img.Visibility == "public" &&
			img.Status == images.ImageActive {
			spec.ImageID = string(img.ID)
			break
		}
	}
	if spec.ImageID == "" {
		return spec, lacks("image", "public image")
	} else if instances.GetFlavor(r, structs.FlavorID(spec.FlavorID)) == nil {
		return spec, lacks("flavor", "flavor")
	}
	return spec, nil
}

func findSite(r state.Reader, project structs.ProjectID, id structs.NetworkID) (site, error) {
	found := map[structs.NetworkID]site{}
	for router := range networks.ProjectRouters(r, project) {
		for _, p := range networks.RouterInterfaces(r, router.ID) {
			for _, ip := range p.FixedIPs {
				s := networks.GetSubnet(r, ip.SubnetID)
				if router.ExternalID != "" && ip.Address.Is4() && ip.Address == s.Gateway && s.ProjectID == project {
					found[p.NetworkID] = cmp.Or(found[p.NetworkID], site{s, router})
				}
			}
		}
	}
	const suits = "of the project with an IPv4 subnet whose router has an external gateway"
	for one, at := range found { // order-free: at most one matches
		if one == id || id == "" && len(found) == 1 {
			return at, nil
		}
	}
	if id == "" {
		return site{}, invalid("there are %d networks %s (want one, or the name of one)", len(found), suits)
	}
	return site{}, invalid("%s is no network %s", id, suits)
}

// checkClients refuses addresses that the router has another way to.
func checkClients(r state.Reader, router *networks.Router, clients netip.Prefix) error {
	if !clients.Addr().Is4() || !clients.Addr().IsGlobalUnicast() || clients.Bits() < 16 || clients.Bits() > 29 {
		return invalid("invalid addresses of clients %s (want an IPv4 prefix of 16 to 29 bits)", clients)
	}
	var taken []netip.Prefix
	for _, p := range append(networks.RouterInterfaces(r, router.ID), networks.GatewayPort(r, router.ID)) {
		for _, s := range networks.SubnetsOf(r, p.NetworkID) {
			taken = append(taken, s.CIDR)
		}
	}
	for _, route := range router.Routes {
		if route.Destination.Bits() >= clients.Bits() {
			taken = append(taken, route.Destination)
		}
	}
	if i := slices.IndexFunc(taken, clients.Overlaps); i >= 0 {
		return invalid("the addresses of clients, %s, overlap %s of the router (want others)", clients, taken[i])
	}
	return nil
}

// connect makes the port, and routes the clients' addresses to it. As its address pair they are members of the
// default security group, and of the VPN's own. The port has port security also if its network has none.
func (s Service) connect(ctx context.Context, c policy.Caller, v *authorities.VPN, at site) error {
	named := networks.Resource{Name: Name, Description: "of the project's VPN"}
	group, err := s.Network.SecurityGroups.CreateOne(ctx, c, networks.SecurityGroup{Resource: named})
	if err != nil {
		return err
	}
	// Administrators choose the rules that a new group has, so it may lack these or have them already.
	for _, rule := range []networks.SecurityGroupRule{{Egress: true},
		{Protocol: "udp", PortMin: new(openVPNPort), PortMax: new(openVPNPort)}} {
		rule.GroupID, rule.IPVersion = group.ID, 4
		_, err := s.Network.SecurityGroupRules.CreateOne(ctx, c, rule)
		if err != nil && network.ReasonOf(err) != networks.ReasonRuleExists {
			return err
		}
	}
	port, err := s.Network.Ports.CreateOne(ctx, c, networks.PortSpec{Port: networks.Port{Resource: named,
		NetworkID: v.NetworkID, FixedIPs: []networks.FixedIP{{SubnetID: at.subnet.ID}},
		Groups:       []structs.SecurityGroupID{networks.DefaultGroupID(c.ProjectID), group.ID},
		AddressPairs: []networks.AddressPair{{Prefix: v.Route.Destination}}}},
		"fixed_ips", "security_groups", "allowed_address_pairs", "port_security_enabled")
	if err != nil {
		return err
	}
	v.GroupID, v.PortID = group.ID, port.ID
	v.Route.NextHop = port.FixedIPs[slices.IndexFunc(port.FixedIPs,
		func(ip networks.FixedIP) bool { return ip.SubnetID == at.subnet.ID })].Address
	return errorOf(s.Network.AddRoutes(ctx, c, v.RouterID, []networks.Route{v.Route}))
}

// userData issues the server's certificate, and returns the script that has it.
func (s Service) userData(ctx context.Context, r state.Reader, c policy.Caller, v *authorities.VPN) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	certificate, root, err := authority.Issue(ctx, s.Core, c, authority.Request{Name: Name, Usage: authorities.Server,
		Days: authority.MaxDays, PublicKey: key.Public()})
	if err != nil {
		return nil, err
	}
	v.CertificateID = certificate.ID
	withMask := func(p netip.Prefix) string {
		return p.Addr().String() + " " + net.IP(net.CIDRMask(p.Bits(), 32)).String()
	}
	var routes []string
	for _, subnet := range networks.SubnetsOf(r, v.NetworkID) {
		if subnet.IPVersion() == 4 {
			routes = append(routes, withMask(subnet.CIDR))
		}
	}
	var b bytes.Buffer
	err = bootScript.Execute(&b, map[string]any{"Port": openVPNPort, "Clients": withMask(v.Route.Destination),
		"Routes": routes, "Root": root, "Certificate": authority.PEM(certificate.DER), "Key": authority.KeyPEM(key),
		"CRL": "http://169.254.169.254" + guestdata.CRLPath})
	return b.Bytes(), err
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}
