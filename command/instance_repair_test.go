package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestChangeTheHardwareOfAnInstance(t *testing.T) {
	c, id := newMovers(t, nil)
	stored := func() *instances.Instance { return instances.GetInstance(c.core.Stale(), structs.InstanceID(id)) }
	fails(t, "is active (want stopped or shelved)", "instance", "update", "-machine-type", "q35", "one")
	do(t, "instance stop one")
	fails(t, "cannot be changed", "instance", "update", "-image-property", "hw_cpu_policy=dedicated", "one")
	fails(t, "Invalid flavor or image", "instance", "update", "-image-property", "hw_video_model=oil", "one")
	fails(t, "want a name such as q35", "instance", "update", "-machine-type", "bad type", "one")
	fails(t, "has no volume", "instance", "update", "-refresh-volume", id, "one")
	require.False(t, stored().Remodelled)

	do(t, "instance update -machine-type q35 -image-property hw_boot_menu=true one")
	require.Subset(t, stored().ImageProps, map[string]string{"hw_machine_type": "q35", "hw_boot_menu": "true"})
	require.Contains(t, do(t, "instance status one"), "hw_machine_type=q35")
	do(t, "instance update -image-property hw_boot_menu= one")
	require.NotContains(t, stored().ImageProps, "hw_boot_menu")
	require.True(t, stored().Remodelled)
	do(t, "instance start one")
	require.False(t, stored().Remodelled)
}
