package guestdata

import (
	"cmp"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// AddEC2 adds what the EC2 API says about the guest's instance.
func (g *Guest) AddEC2(r state.Reader, ins *instances.Instance, region string) {
	g.EC2 = EC2{Region: region, Account: ec2s.AccountID(ins.ProjectID), Architecture: ec2s.Architecture(ins.ImageProps),
		ImageID: ec2s.ShortID("ami", ec2s.ImageOf(r, ins)), Launched: cmp.Or(ins.LaunchedAt, ins.CreatedAt),
		Interfaces: map[string]EC2Interface{}}
	if g.Options.Tags {
		g.EC2.Tags = maps.Clone(ec2s.TagsOf(r, ec2s.Resource{Table: "instances", ID: []string{string(ins.ID)}},
			ins.ProjectID))
	}
	for _, p := range networks.DevicePorts(r, string(ins.ID)) {
		i := EC2Interface{ID: ec2s.ShortID("eni", p.ID)}
		if vpc, subnet := ec2s.PortVPC(r, p); subnet != nil {
			i.VPC, i.Subnet = ec2s.ShortID("vpc", vpc), ec2s.ShortID("subnet", subnet.ID)
			for _, block := range ec2s.BlocksOf(r, ec2s.GetVPC(r, vpc)) {
				if block.Addr().Is4() {
					i.VPCBlocks = append(i.VPCBlocks, block.String())
				}
			}
		}
		for _, group := range p.Groups {
			i.Groups = append(i.Groups, ec2s.ShortID("sg", group))
			i.GroupNames = append(i.GroupNames, ec2s.GroupName(r, networks.GetSecurityGroup(r, group)))
		}
		g.EC2.Interfaces[p.MAC] = i
	}
}
