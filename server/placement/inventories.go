package placement

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

type inventory struct {
	AllocationRatio float64 `json:"allocation_ratio"`
	MaxUnit         int64   `json:"max_unit"`
	MinUnit         int64   `json:"min_unit"`
	Reserved        int64   `json:"reserved"`
	StepSize        int64   `json:"step_size"`
	Total           int64   `json:"total"`
}

type inventoryOf struct {
	inventory
	Generation uint64 `json:"resource_provider_generation"`
}

// inventoryFor returns the host's inventory of a resource class; ok is false if it has none.
func inventoryFor(c *class, h *instances.Host, s *settings.ClusterSettings) (inv inventory, ok bool) {
	total := c.amount(withHardware(h.Total, h.Topology))
	return inventory{AllocationRatio: c.ratio(s), MaxUnit: total, MinUnit: 1,
		Reserved: c.amount(resources{Resources: h.Reserved}), StepSize: 1, Total: total}, total > 0
}

func listInventories(_ *httpapi.Request, st state.Reader, h *instances.Host) (any, error) {
	settings, out := settings.GetClusterSettings(st), map[string]inventory{}
	for i := range classes {
		if inv, ok := inventoryFor(&classes[i], h, settings); ok {
			out[classes[i].name] = inv
		}
	}
	return map[string]any{"inventories": out, "resource_provider_generation": generation(st, h)}, nil
}

func showInventory(r *httpapi.Request, st state.Reader, h *instances.Host) (any, error) {
	name := r.Vars["class"]
	if c := classNamed(name); c != nil {
		if inv, ok := inventoryFor(c, h, settings.GetClusterSettings(st)); ok {
			return inventoryOf{inv, generation(st, h)}, nil
		}
	}
	return nil, httpapi.NotFound("No inventory of class %s for %s", name, h.ID)
}

func providerUsages(_ *httpapi.Request, st state.Reader, h *instances.Host) (any, error) {
	used, settings, out := usedOn(st, h), settings.GetClusterSettings(st), map[string]int64{}
	for i := range classes {
		if _, ok := inventoryFor(&classes[i], h, settings); ok {
			out[classes[i].name] = classes[i].amount(used)
		}
	}
	return map[string]any{"resource_provider_generation": generation(st, h), "usages": out}, nil
}
