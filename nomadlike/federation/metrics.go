package federation

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
)

var (
	metricUp   = gauges.New("region_up", "1 if another region has answered this server's last call.", "region")
	metricAge  = gauges.New("region_identities_age_seconds", "Age of this region's copy of the identities.")
	metricHeld = gauges.New("region_held", "1 while this region waits for consent to copy older identities.")
)

// Metrics is a gauges.Collector for the other regions. It calls none of them.
func (f *Federation) Metrics(set gauges.Set) {
	st := f.core.Stale()
	if regions.Followed(st) != "" {
		set(metricHeld, gauges.OneIf(regions.GetHold(st) != nil))
		if regions.CopiedAt(st) != 0 || regions.GetHold(st) == nil { // a former authority has made no copy
			set(metricAge, now().Sub(regions.CopiedAt(st)).Seconds())
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for r := range regions.All(st) {
		if r.Name != f.cfg.Region {
			_, answers := f.claims[r.Name]
			set(metricUp, gauges.OneIf(answers), r.Name)
		}
	}
}
