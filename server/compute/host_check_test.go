package compute_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

// block gives all hosts a failed check, which is a warning for "".
func (c *networkCloud) block(a instances.Ability) {
	for _, h := range slices.Collect(instances.Hosts(c.Core.Stale())) {
		h = h.Copy()
		h.FailedChecks = []instances.FailedCheck{{Name: "some", Text: "secret", Blocks: a}}
		apitest.Propose(c.t, c.Core, commands.HostRegister, &instances.HostRegisterRequest{Host: *h, Now: 1})
	}
}

func TestFailedCheckRefusesInterfaces(t *testing.T) {
	t.Parallel()
	c := newTwoPortCloud(t)
	c.block(instances.AbilityNetworks)
	answer := c.call(`alice POST /servers/<vm>/os-interface 409 {"interfaceAttachment": {"net_id": "<net>"}}`)
	require.Contains(t, answer, "cannot attach networks")
	require.NotContains(t, answer, "secret")
	c.call(`alice DELETE /servers/<vm>/os-interface/<a> 202`)
}

func TestFailedCheckRefusesVolumes(t *testing.T) {
	t.Parallel()
	c := newVolumeCloud(t)
	c.boot("vm", 202, `"imageRef": "<image>"`)
	const path = `alice POST /servers/<vm>/os-volume_attachments `
	const body = ` {"volumeAttachment": {"volumeId": "<data>"}}`
	c.block(instances.AbilityVolumes)
	require.Contains(t, c.do(path+"409"+body), "cannot attach volumes")
	c.block("")
	c.do(path + "200" + body)
}
