package native

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func viewVolumeStore(s *volumes.Store) api.VolumeStore {
	v := api.VolumeStore{HostID: string(s.HostID), Host: s.Host, Name: s.Name, Zone: s.Zone, Status: "up",
		TotalGiB: s.TotalGiB, FreeGiB: s.FreeGiB, PromisedGiB: s.PromisedGiB, Volumes: s.Volumes}
	switch {
	case s.DownAt != 0 && !s.Missing:
		v.Status = "down"
	case s.Problem != "":
		v.Status, v.Reason = "problem", s.Problem
	case s.Disabled:
		v.Status, v.Reason = "disabled", s.DisabledReason
	}
	return v
}

// listVolumeStores returns all stores, by host and name. A shared store is listed once, and again for
// each host that cannot use it.
func listVolumeStores(r *httpapi.Request) (any, error) {
	st, err := view(r, event.Want{Table: "volume_stores"})
	if err != nil {
		return nil, err
	}
	out := []api.VolumeStore{}
	for _, s := range slices.AppendSeq(slices.Collect(volumes.Pools(st)), volumes.CutOff(st)) {
		out = append(out, viewVolumeStore(s))
	}
	slices.SortStableFunc(out, func(a, b api.VolumeStore) int { return cmp.Compare(a.Host, b.Host) })
	return map[string]any{"stores": out}, nil
}
