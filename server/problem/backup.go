package problem

import (
	"cmp"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/backup"
)

func ofBackups(rd state.Reader, _ structs.Time) (all []problem) {
	for _, status := range []backups.Status{backups.Damaged, backups.Missing} {
		for b := range backups.WithStatus(rd, status) {
			what := fmt.Sprintf("A backup of %s %s is %s", b.Kind, cmp.Or(b.SourceName, b.SourceID), status)
			all = append(all, problem{key: key{backupDamaged, b.ProjectID, string(b.ID)}, what: because(what, b.Cause),
				next: command("backup status", string(b.ID))})
		}
	}
	return all
}

// ofPolicies has one problem for each policy and each project in which that is overdue.
func ofPolicies(rd state.Reader, now structs.Time) (all []problem) {
	for policy := range backups.Policies(rd) {
		projects := tallies[structs.ProjectID]{}
		for st := range backup.Standings(rd, policy, now.Time()) {
			if st.Overdue {
				name := fmt.Sprint(st.Kind, " ", cmp.Or(st.Name, st.ID))
				projects.add(st.ProjectID, name, structs.TimeOf(st.Since()))
			}
		}
		status := command("backup policy status", policy.ID)
		for project, t := range projects {
			p := problem{key: key{backupOverdue, project, policy.ID}, since: t.since, next: status, nextOutside: status,
				what: fmt.Sprintf("Backup policy %s is overdue for %s", policy.Name, t)}
			if project != "" && project != policy.ProjectID { // its members cannot read the policy
				p.what, p.next = fmt.Sprint("The cloud's backup policy is overdue for ", t), command("backup list")
			}
			all = append(all, p)
		}
	}
	return all
}
