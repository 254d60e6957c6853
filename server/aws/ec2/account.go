package ec2

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

type accountAttribute struct {
	Name  string `xml:"attributeName"`
	Value string `xml:"attributeValueSet>item>attributeValue"`
}

type accountAttributes struct {
	Attributes []accountAttribute `xml:"accountAttributeSet>item"`
}

// limitText returns a quota. EC2 has no value for none, which is negative.
func limitText(limit int64) string {
	if limit < 0 {
		return strconv.Itoa(1<<31 - 1)
	}
	return strconv.FormatInt(limit, 10)
}

func describeAccountAttributes(c *call, in *struct{ AttributeName []string }) (out accountAttributes, _ error) {
	if len(in.AttributeName) == 0 || slices.Contains(in.AttributeName, "default-vpc") {
		if err := provideDefaultVPC(c, false, func() bool { return true }); err != nil {
			return out, err
		}
	}
	r := c.state()
	limits := networks.QuotaLimits(r, c.project)
	all := []accountAttribute{
		{"supported-platforms", "VPC"},
		{"default-vpc", cmp.Or(shortID("vpc", ec2s.DefaultVPC(r, c.project)), "none")},
		{"max-instances", limitText(instances.QuotaValues(r, c.project, c.caller.UserID)["instances"])},
		{"max-elastic-ips", limitText(limits[networks.QuotaFloatingIP])},
		{"vpc-max-elastic-ips", limitText(limits[networks.QuotaFloatingIP])},
		{"vpc-max-security-groups-per-interface", limitText(limits[networks.QuotaGroup])},
	}
	if len(in.AttributeName) == 0 {
		return accountAttributes{all}, nil
	}
	for _, name := range in.AttributeName {
		i := slices.IndexFunc(all, func(a accountAttribute) bool { return a.Name == name })
		if i < 0 {
			return out, invalid("Invalid AttributeName %q.", name)
		}
		out.Attributes = append(out.Attributes, all[i])
	}
	return out, nil
}

func init() {
	read("DescribeAccountAttributes", ruleRead,
		describeAccountAttributes).differs("The limits are the project's quotas.")
}
