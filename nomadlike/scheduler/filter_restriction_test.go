package scheduler

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestOlderHostsGetNoRestrictedPorts(t *testing.T) {
	t.Parallel()
	w, h, cache := newWorld(), hostNo(1), NewCache()
	h.Format = fsm.FormatNetworks - 1
	w.put(h)
	w.write(func(tx *state.Txn) {
		networks.PutAgent(tx, &networks.Agent{HostID: h.ID, Tunnel: netip.MustParseAddr("192.0.2.1")})
	})
	place := func(restriction string) instances.Placement {
		r := small(1)
		r.Networks, r.Restriction = []*networks.Network{{Type: networks.TypeVXLAN}}, restriction
		return w.scheduler(t, cache).Place([]Request{r})[0]
	}
	require.Equal(t, h.ID, place("").HostID)
	require.Equal(t, "NetworkFilter", place("provider rules").Explanation.Refused[0].Filter)
	upgraded := *h
	upgraded.Format = fsm.FormatNetworks
	w.put(&upgraded)
	require.Equal(t, h.ID, place("provider rules").HostID)
}

func TestOlderHostsGetNoInstancesBehindBlackholes(t *testing.T) {
	t.Parallel()
	w, cache := newWorld(), NewCache()
	placed := func(format fsm.Format, blackhole bool) bool {
		h := hostNo(1)
		h.Format = format
		w.put(h)
		r := small(1)
		r.Blackhole = blackhole
		return w.scheduler(t, cache).Place([]Request{r})[0].HostID == h.ID
	}
	require.True(t, placed(fsm.FormatOwners-1, false))
	require.False(t, placed(fsm.FormatOwners-1, true))
	require.True(t, placed(fsm.FormatOwners, true))
}
