package ec2

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMetadataOptionsOfALockedInstance(t *testing.T) {
	c := newMachines(t)
	id := c.running("MetadataOptions.HttpTokens", "required")
	require.NoError(t, c.o.Compute.Lock(t.Context(), c.admin.Caller, c.stored(id).ID, nil))
	c.refused("IncorrectInstanceState", c.member, "ModifyInstanceMetadataOptions", "InstanceId", id, "HttpTokens",
		"optional")
}

func TestConcurrentChangesOfMetadataOptionsAddUp(t *testing.T) {
	c := newMachines(t)
	id := c.running()
	late := &call{Options: &c.o, ctx: t.Context(), caller: c.member.Caller, project: c.member.Project}
	require.NoError(t, late.atomically(func() error {
		if !c.stored(id).GuestOptions().TokensRequired {
			c.ok(c.member, "ModifyInstanceMetadataOptions", "InstanceId", id, "HttpTokens", "required")
		}
		_, err := modifyMetadataOptions(late, &modifyMetadataInput{id,
			metadataOptionsInput{InstanceMetadataTags: "enabled"}})
		return err
	}))
	o := c.stored(id).GuestOptions()
	require.True(t, o.Tags && o.TokensRequired, "%+v", o)
}

func TestMetadataOverIPv6(t *testing.T) {
	c := newMachines(t)
	id := c.running()
	require.True(t, c.stored(id).GuestOptions().NoIPv6)
	answer := c.ok(c.member, "ModifyInstanceMetadataOptions", "InstanceId", id, "HttpProtocolIpv6", "enabled")
	require.Equal(t, "enabled", answer.first("httpProtocolIpv6"))
	require.False(t, c.stored(id).GuestOptions().NoIPv6)
}
