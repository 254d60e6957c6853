package api

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestDedicatedCPUsArePCPU(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.core.Write(func(tx *state.Txn) {
		h, c := w.host.Copy(), *instances.GetClaim(tx, w.vm, w.host.ID)
		h.Topology = &hardware.Topology{Cells: []hardware.Cell{{Cores: []hardware.Core{{CPUs: []int{4, 5, 6}}}}}}
		c.Hardware = instances.Holdings{
			{Assignment: hardware.Assignment{Cells: []hardware.GuestCell{{Pins: []int{4}}}}}}
		instances.PutHost(tx, h)
		instances.PutClaim(tx, &c)
	})
	provider := "/resource_providers/" + string(w.host.ID)
	for path, want := range map[string]string{provider + "/inventories/PCPU": `"total":3`,
		provider + "/usages": `"PCPU":1`, "/allocations/" + string(w.vm): `"PCPU":1`,
		"/usages?project_id=p1":                `"PCPU":1`,
		"/resource_providers?resources=PCPU:2": "node1", "/resource_providers?resources=PCPU:3": "[]"} {
		_, body, _ := w.get("1.39", "admin", path)
		require.Contains(t, body, want, path)
	}
}
