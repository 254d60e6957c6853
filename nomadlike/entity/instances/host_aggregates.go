package instances

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// LabelPrefix begins the keys in the metadata of aggregates that are labels of their hosts.
const LabelPrefix = "kilonova:label:"

func labelsFrom(in []*Aggregate) (labels map[string][]string) {
	// order-free: each label is set by itself
	for key, values := range MergedMetadata(in) {
		label, ok := strings.CutPrefix(key, LabelPrefix)
		if values = slices.DeleteFunc(values, func(v string) bool { return v == "" }); !ok || len(values) == 0 {
			continue
		}
		if labels == nil {
			labels = map[string][]string{}
		}
		labels[label] = values
	}
	return labels
}

func ratiosFrom(in []*Aggregate) (ratios map[string]float64) {
	for _, r := range [...]struct{ class, key string }{{ClassVCPU, "cpu_allocation_ratio"},
		{ClassMemory, "ram_allocation_ratio"}, {ClassDisk, "disk_allocation_ratio"}} {
		if ratio := LeastNumber(in, r.key, unset, ParseFinite); ratio >= 0 {
			if ratios == nil {
				ratios = map[string]float64{}
			}
			ratios[r.class] = ratio
		}
	}
	return ratios
}

// LeastNumber returns the smallest number under a key in the metadata of aggregates. It returns def if
// none has the key, or if parse refuses any value (Nova's validate_num_values).
func LeastNumber(in []*Aggregate, key string, def float64, parse func(string) (float64, bool)) float64 {
	least, found := def, false
	for _, a := range in {
		v, ok := a.Metadata[key]
		if !ok {
			continue
		}
		n, ok := parse(strings.TrimSpace(v))
		if !ok {
			return def
		}
		if !found || n < least {
			least, found = n, true
		}
	}
	return least
}

// ParseFinite parses a finite number for LeastNumber.
func ParseFinite(s string) (float64, bool) {
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil && !math.IsNaN(n) && !math.IsInf(n, 0)
}

// MergedMetadata returns the values of aggregates by key: split at commas, trimmed, sorted and without
// duplicates, as in Nova's aggregate_metadata_get_by_host.
func MergedMetadata(in []*Aggregate) map[string][]string {
	all := map[string][]string{}
	for _, a := range in {
		// order-free: each key has its own values
		for key, list := range a.Metadata {
			values := all[key]
			for value := range strings.SplitSeq(list, ",") {
				values = append(values, strings.TrimSpace(value))
			}
			slices.Sort(values)
			all[key] = slices.Compact(values)
		}
	}
	return all
}

func init() {
	settings.OnFormat(fsm.FormatJobs, func(tx *state.Txn) {
		var all []structs.HostID
		for h := range Hosts(tx) {
			all = append(all, h.ID)
		}
		inherit(tx, all...)
	})
}

// inherit stores in hosts what they have from their aggregates, after those have changed. So the state
// machine need not search all aggregates for each placement.
func inherit(tx *state.Txn, hosts ...structs.HostID) {
	memberships := make(map[structs.HostID][]*Aggregate, len(hosts))
	for _, id := range hosts {
		memberships[id] = nil
	}
	for a := range Aggregates(tx) {
		for _, id := range a.Hosts {
			if in, wanted := memberships[id]; wanted {
				memberships[id] = append(in, a)
			}
		}
	}
	for _, id := range hosts {
		old, in, zone := GetHost(tx, id), memberships[id], ""
		if old == nil {
			continue
		}
		if i := slices.IndexFunc(in, func(a *Aggregate) bool { return a.Zone() != "" }); i >= 0 {
			zone = in[i].Zone()
		}
		h := *old
		if h.SetZones(old.ConfiguredZone(), zone); settings.Reached(tx, fsm.FormatJobs) {
			h.Labels, h.AggregateRatios = labelsFrom(in), ratiosFrom(in)
		}
		if old.AggregateZone != zone || !old.SameLocation(&h) || !maps.Equal(old.AggregateRatios, h.AggregateRatios) {
			PutHost(tx, h.Copy())
		}
	}
}

// SameLocation reports whether two versions of a host have the same zone and labels.
func (h *Host) SameLocation(other *Host) bool {
	return h.Zone == other.Zone && maps.EqualFunc(h.Labels, other.Labels, slices.Equal)
}

var relocated = func(*state.Txn, structs.InstanceID) {}

// OnRelocation sets the function that is called after an instance has got or lost a claim, and after the
// zone or the labels of a claim's host have changed. It must be called once, from init.
func OnRelocation(f func(*state.Txn, structs.InstanceID)) { relocated = f }
