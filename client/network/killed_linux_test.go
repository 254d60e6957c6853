package network

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// TestDevicesOfKilledAgent removes devices to which an agent has given no alias before it was
// killed.
func TestDevicesOfKilledAgent(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	for _, prefix := range devicePrefixes {
		require.NoError(t, h.space.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{
			Name: deviceName(prefix, "a1b2c3d4-e5f6")}}))
	}
	require.NotEmpty(t, h.leftovers())
	require.NoError(t, h.agent.Apply(&networks.HostView{}))
	require.Empty(t, h.leftovers())
}

// TestTapIsMarkedFirst fails to set the alias of a tap device. The device must not stay, because no
// agent would ever remove it.
func TestTapIsMarkedFirst(t *testing.T) {
	t.Parallel()
	h := newLab(t, 1).hosts[0]
	failure := errors.New("no alias")
	err := h.space.inside(func() error {
		return makeTap("tap-a1b2", &Config{}, false, func() error {
			_, err := h.space.LinkByName("tap-a1b2")
			return errors.Join(failure, err)
		})
	})
	require.EqualError(t, err, failure.Error(), "the device exists when it gets its alias")
	require.Empty(t, h.leftovers())
}
