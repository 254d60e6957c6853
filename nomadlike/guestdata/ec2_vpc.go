package guestdata

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// firstVPC is the first version of the EC2 layout that describes interfaces.
const firstVPC = "2016-09-02"

// EC2 is what only the versions from firstVPC on have. Ids are those of the EC2 API.
type EC2 struct {
	Region, Account string
	ImageID         string
	Architecture    string
	Launched        structs.Time
	Tags            map[string]string       // empty unless the guest may read them
	Interfaces      map[string]EC2Interface // by MAC address
}

// EC2Interface has the ids of an interface. VPC, VPCBlocks and Subnet are empty outside of a VPC.
type EC2Interface struct {
	ID, Subnet, VPC               string
	VPCBlocks, Groups, GroupNames []string
}

// addVPC adds what the versions from firstVPC on have to the root of a version.
func (g *Guest) addVPC(root directory, version string) {
	d, macs := root["meta-data"].(directory), directory{}
	for n, i := range g.Interfaces {
		if macs[i.MAC] = g.ec2Interface(n, i); n == 0 {
			d["mac"] = i.MAC
		}
	}
	d["network"] = directory{"interfaces": directory{"macs": macs}}
	d["placement"] = directory{"availability-zone": g.Zone, "availability-zone-id": g.Zone, "region": g.EC2.Region}
	if version != latest { // which keeps the eight digits for the programs that read it
		d["ami-id"] = cmp.Or(g.EC2.ImageID, d["ami-id"].(string))
	}
	if g.Options.Tags && version >= "2021-03-23" {
		tags := directory{}
		for key, value := range g.EC2.Tags { // order-free: into a map
			if !strings.Contains(key, "/") && key != "." && key != ".." { // no path leads to those
				tags[key] = value
			}
		}
		d["tags"] = directory{"instance": tags}
	}
	document, _ := json.MarshalIndent(map[string]any{"accountId": g.EC2.Account, "architecture": g.EC2.Architecture,
		"availabilityZone": g.Zone, "imageId": g.EC2.ImageID, "instanceId": d["instance-id"],
		"instanceType": g.FlavorName, "pendingTime": g.EC2.Launched.Time().UTC().Format(time.RFC3339),
		"privateIp": g.localIPv4(), "region": g.EC2.Region, "version": "2017-09-30"}, "", "  ") // of strings
	root["dynamic"] = directory{"instance-identity": directory{"document": document}}
}

func (g *Guest) ec2Interface(number int, i Interface) directory {
	ids := g.EC2.Interfaces[i.MAC]
	d := directory{"device-number": number, "mac": i.MAC, "local-hostname": g.fqdn()}
	add := func(name string, values ...string) {
		for _, value := range values {
			if have, _ := d[name].([]string); value != "" && !slices.Contains(have, value) {
				d[name] = append(have, value)
			}
		}
	}
	add("owner-id", g.EC2.Account)
	add("interface-id", ids.ID)
	add("subnet-id", ids.Subnet)
	add("vpc-id", ids.VPC)
	add("vpc-ipv4-cidr-block", ids.VPCBlocks[:min(1, len(ids.VPCBlocks))]...)
	add("vpc-ipv4-cidr-blocks", ids.VPCBlocks...)
	add("security-group-ids", ids.Groups...)
	add("security-groups", ids.GroupNames...)
	for _, ip := range i.FixedIPs {
		addresses, block := "local-ipv4s", "subnet-ipv4-cidr-block"
		if ip.Address.Is6() {
			addresses, block = "ipv6s", "subnet-ipv6-cidr-blocks"
		}
		add(addresses, ip.Address.String())
		if s := i.subnet(ip); s != nil && (d[block] == nil || ip.Address.Is6()) {
			add(block, s.CIDR.String())
		}
	}
	for _, address := range i.FloatingIPs {
		add("public-ipv4s", address.String())
	}
	return d
}
