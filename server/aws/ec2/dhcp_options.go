package ec2

import (
	"iter"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var dhcpSets = newKind(kind[ec2s.DHCPOptions]{prefix: "dopt", resourceType: "dhcp-options", errorName: "DhcpOptionID",
	table: "ec2_dhcp_options", tagRule: network.Rule("update_router"),
	uuid:    func(o *ec2s.DHCPOptions) string { return o.ID },
	all:     func(c *call) iter.Seq[*ec2s.DHCPOptions] { return ec2s.ProjectDHCPOptions(c.state(), c.project) },
	visible: func(c *call, o *ec2s.DHCPOptions) bool { return o.ProjectID == c.project }})

type dhcpView struct {
	ID      string       `xml:"dhcpOptionsId" filter:"dhcp-options-id"`
	Owner   string       `xml:"ownerId" filter:"owner-id"`
	Options []dhcpOption `xml:"dhcpConfigurationSet>item"`
	tagged
}

type dhcpOption struct {
	Key    string      `xml:"key" filter:"key"`
	Values []dhcpValue `xml:"valueSet>item"`
}

type dhcpValue struct {
	Value string `xml:"value" filter:"value"`
}

func viewDHCP(c *call, o *ec2s.DHCPOptions) dhcpView {
	v := dhcpView{ID: dhcpSets.id(o), Owner: c.account(), tagged: dhcpSets.tagsOf(c, o)}
	for _, given := range o.Given {
		option := dhcpOption{Key: given.Key}
		for _, value := range given.Values {
			option.Values = append(option.Values, dhcpValue{value})
		}
		v.Options = append(v.Options, option)
	}
	return v
}

var domainNames = regexp.MustCompile(`^[\w.-]+( [\w.-]+)*$`)

func isIPv4(text string) bool {
	a, err := netip.ParseAddr(text)
	return err == nil && a.Is4() && !a.IsUnspecified()
}

// dhcpKeys has the options that a set can have, by their keys.
var dhcpKeys = map[string]struct {
	name  string // in the Network service
	most  int    // values
	want  string
	valid func(string) bool
}{
	"domain-name-servers": {"", 4, "IPv4 addresses or " + ec2s.OwnDNS,
		func(v string) bool { return v == ec2s.OwnDNS || isIPv4(v) }},
	"domain-name": {"domain-name", 1, "domain name",
		func(v string) bool { return len(v) < 256 && domainNames.MatchString(v) }},
	"ntp-servers":          {"ntp-server", 4, "IPv4 addresses", isIPv4},
	"netbios-name-servers": {"netbios-ns", 4, "IPv4 addresses", isIPv4},
	"netbios-node-type": {"netbios-nodetype", 1, "of 1, 2, 4 and 8",
		func(v string) bool { return len(v) == 1 && strings.Contains("1248", v) }},
}

type createDHCPInput struct {
	DhcpConfiguration []struct {
		Key   string   `form:",required" lacks:"ipv6-address-preferred-lease-time"`
		Value []string `form:",required"`
	} `form:",required"`
	TagSpecification tagSpecifications
}

func createDHCP(c *call, in *createDHCPInput) ([]string, error) {
	o := &ec2s.DHCPOptions{ID: nomadlike.NewUUID(), ProjectID: c.project}
	for _, given := range in.DhcpConfiguration {
		values := strings.Split(strings.Join(given.Value, ","), ",") // a value can be a list
		for i := range values {
			values[i] = strings.TrimSpace(values[i])
		}
		switch key, known := dhcpKeys[given.Key]; {
		case !known:
			return nil, invalid("Invalid DHCP option %q (want one of %s).", given.Key,
				strings.Join(slices.Sorted(maps.Keys(dhcpKeys)), ", "))
		case slices.ContainsFunc(o.Given, func(s ec2s.DHCPSetting) bool { return s.Key == given.Key }):
			return nil, invalid("The DHCP option %s is given twice.", given.Key)
		case len(values) > key.most || slices.ContainsFunc(values, func(v string) bool { return !key.valid(v) }):
			return nil, invalid("Invalid value %q for %s (want up to %d %s).", values, given.Key, key.most, key.want)
		case key.name == "":
			o.NameServers = values
		default:
			o.Others = append(o.Others, networks.DHCPOption{Name: key.name, Value: strings.Join(values, ","),
				IPVersion: 4})
		}
		o.Given = append(o.Given, ec2s.DHCPSetting{Key: given.Key, Values: values})
	}
	if err := submit(c, ec2s.DHCPOptionsCreate, o); err != nil {
		return nil, err
	}
	return dhcpSets.created(c, o, in.TagSpecification)
}

func associateDHCP(c *call, in *struct {
	DhcpOptionsID, VpcID string `form:",required"`
}) (done, error) {
	v, err := findVPC(c, in.VpcID)
	o := &ec2s.DHCPOptions{}
	if err == nil && in.DhcpOptionsID != "default" {
		o, err = dhcpSets.find(c, in.DhcpOptionsID)
	}
	if err != nil {
		return done{}, err
	}
	return result(changeVPC(c, ec2s.VPCChangeRequest{ID: v.ID, DHCPOptionsID: &o.ID}))
}

func deleteDHCP(c *call, in *struct {
	DhcpOptionsID string `form:",required"`
}) (done, error) {
	o, err := dhcpSets.find(c, in.DhcpOptionsID)
	if err != nil {
		return done{}, err
	}
	return result(submit(c, ec2s.DHCPOptionsDelete, &ec2s.DHCPOptions{ID: o.ID}))
}

func init() {
	type one struct {
		Options dhcpView `xml:"dhcpOptions"`
	}
	type list struct {
		Options []dhcpView `xml:"dhcpOptionsSet>item"`
		paged
	}
	update := network.Rule("update_router")
	create("CreateDhcpOptions", update, createDHCP,
		shownAs[createDHCPInput](dhcpSets, viewDHCP, func(v dhcpView) one { return one{v} })).
		differs("Servers have IPv4 addresses. No `ipv6-address-preferred-lease-time`.")
	write("AssociateDhcpOptions", network.Rule("update_subnet"), associateDHCP).
		differs("Replaces the name servers that the VPC's subnets have in the Network API.")
	write("DeleteDhcpOptions", update, deleteDHCP)
	read("DescribeDhcpOptions", network.Rule("get_router"), func(c *call, in *struct {
		listing
		DhcpOptionsID []string
	}) (out list, err error) {
		out.Options, out.paged, err = describe(c, dhcpSets, in.DhcpOptionsID, in.listing, viewDHCP)
		return out, err
	})
}
