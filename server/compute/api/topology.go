package api

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

var ruleTopologyHost = httpapi.Admin("compute:server:topology:host:index")

// showTopology returns the NUMA nodes of a guest, and to administrators their places on the host.
func (s *service) showTopology(r *httpapi.Request) (any, error) {
	rd, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	nodes, pageSize := []any{}, any(nil)
	if a := ins.Assignment(rd); a != nil {
		host := r.Can(ruleTopologyHost, r.Caller.Own())
		for _, c := range a.Cells {
			nodes = append(nodes, viewNode(c, a.ThreadsPerCore, host))
		}
		if a.PageSizeKiB != 0 {
			pageSize = a.PageSizeKiB
		}
	}
	return map[string]any{"nodes": nodes, "pagesize_kb": pageSize}, nil
}

func viewNode(c hardware.GuestCell, threads int, host bool) map[string]any {
	siblings := [][]int{}
	if threads > 1 {
		siblings = slices.Collect(slices.Chunk(c.CPUs, threads))
	}
	node := map[string]any{"vcpu_set": c.CPUs, "siblings": siblings, "memory_mb": c.MemoryMiB}
	if host {
		pins := map[int]int{}
		for i, pin := range c.Pins {
			if pin != hardware.Floating {
				pins[c.CPUs[i]] = pin
			}
		}
		node["host_node"], node["cpu_pinning"] = c.HostCell, pins
	}
	return node
}
