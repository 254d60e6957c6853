package backup

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
)

var (
	metricAge = gauges.New("backup_age_seconds",
		"Time since the last backup of the policy's source that has waited longest.", "project_id", "policy")
	metricOverdue = gauges.New("backup_overdue_instances",
		"Instances and other sources of a policy whose backup has failed or is late.", "project_id", "policy")
	metricFaulty = gauges.New("backups_faulty", "Backups that have failed, or cannot be restored.", "status")
	metricStored = gauges.New("backup_stored_bytes", "Size of the backups in a target.", "target")
)

// Metrics sets the gauges of backups.
func (s *Service) Metrics(set gauges.Set) {
	rd, now := s.core.Stale(), s.Now()
	for p := range backups.Policies(rd) {
		var age time.Duration
		overdue := 0.0
		for st := range Standings(rd, p, now) {
			if st.Obstacle == "" {
				age = max(age, now.Sub(st.Since))
			}
			overdue += gauges.OneIf(st.Overdue)
		}
		set(metricAge, age.Seconds(), string(p.ProjectID), p.Name)
		set(metricOverdue, overdue, string(p.ProjectID), p.Name)
	}
	for _, status := range []backups.Status{backups.Failed, backups.Damaged, backups.Missing} {
		n := 0.0
		for range backups.WithStatus(rd, status) {
			n++
		}
		set(metricFaulty, n, string(status))
	}
	stored := map[string]int64{}
	for f := range backups.Folders(rd) {
		stored[f.Target] += f.Stored
	}
	for name, bytes := range stored {
		set(metricStored, float64(bytes), name)
	}
}
