package ec2

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
)

func TestActionMustFitIntoALogEntry(t *testing.T) {
	c := newMachines(t)
	pairs := []string{"ImageId", c.ami, "MinCount", "10", "MaxCount", "10", "DryRun", "true"}
	for i, resource := range []string{"instance", "volume", "network-interface"} {
		pairs = append(pairs, fmt.Sprintf("TagSpecification.%d.ResourceType", i+1), resource)
		for n := range ec2s.MaxTags {
			at := fmt.Sprintf("TagSpecification.%d.Tag.%d.", i+1, n+1)
			pairs = append(pairs, at+"Key", fmt.Sprint(n, strings.Repeat("k", 120)),
				at+"Value", strings.Repeat("v", 256))
		}
	}
	c.refused("DryRunOperation", c.member, "RunInstances", pairs...)
	c.refused("InvalidParameterValue", c.member, "RunInstances",
		append(pairs, "UserData", strings.Repeat("a", 60<<10))...)
}
