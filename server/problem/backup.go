package problem

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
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

// ofMisdated has one problem for each project that has backups with a date in the future.
func ofMisdated(rd state.Reader, now structs.Time) (all []problem) {
	projects := tallies[structs.ProjectID]{}
	for b := range backups.All(rd) { // latest date first
		if !backup.Misdated(b, now.Time()) {
			break
		}
		project := b.ProjectID
		if b.AllProjects { // only administrators can delete it
			project = ""
		}
		if b.Status == backups.Available && !b.ReadOnly(rd) {
			projects.add(project, string(b.ID), 0)
		}
	}
	for project, t := range projects {
		p := problem{key: key{backupMisdated, project, ""}, what: fmt.Sprint("A wrong clock has dated backups in the "+
			"future: ", t), next: command("backup list"), nextOutside: command("backup list -all-projects")}
		all = append(all, p)
	}
	return all
}

func ofTakeOver(rd state.Reader, _ structs.Time) []problem {
	if !backups.AwaitsTakeOver(rd) || !usesOutsideStorage(rd) {
		return nil
	}
	return []problem{{key: key{takeOverPending, "", ""}, next: command("operator take-over"),
		what: "This cloud was restored, so it makes no backups, only reads external services, and deletes nothing in " +
			"backup targets, image buckets and shared stores. Take over only if this is the real cloud, and not a " +
			"copy for practice"}}
}

// ofUnknownData has one problem for each place with data that the state does not name.
func ofUnknownData(rd state.Reader, _ structs.Time) (all []problem) {
	places := tallies[string]{}
	for u := range volumes.UnknownData(rd) {
		what := counted(u.Files, "file") + " of " + u.Kind
		if u.Volume != nil {
			what = "volume " + string(u.Volume.VolumeID)
		}
		places.add(u.Place, what, 0)
	}
	for place, t := range places {
		all = append(all, problem{key: key{unknownData, "", place}, next: command("operator unknown-data list"),
			what: fmt.Sprintf("The state does not name data that %s keeps: %s", place, t)})
	}
	return all
}

// usesOutsideStorage reports whether a cloud has anything that waits for a take-over.
func usesOutsideStorage(rd state.Reader) bool {
	for range backups.Policies(rd) {
		return true
	}
	for range backups.Folders(rd) {
		return true
	}
	for s := range volumes.Stores(rd) {
		if s.Shared != "" {
			return true
		}
	}
	for img := range images.Images(rd) {
		inBucket := slices.ContainsFunc(img.StoreIDs(), func(id string) bool { return id != images.StoreServers })
		if inBucket || img.External {
			return true
		}
	}
	for range volumes.ExternalDisks(rd) {
		return true
	}
	for range networks.ExternalDevicesFrom(rd, "") {
		return true
	}
	for h := range instances.Hosts(rd) {
		if len(h.PoolTraits()) > 0 {
			return true
		}
	}
	return false
}

// ofPolicies has one problem for each policy that covers no instance, and for each project in which a policy is
// overdue or skips something.
func ofPolicies(rd state.Reader, now structs.Time) (all []problem) {
	for policy := range backups.Policies(rd) {
		overdue, skipped := tallies[structs.ProjectID]{}, tallies[structs.ProjectID]{}
		// Without a tag, a policy for all projects leaves nothing out by mistake.
		empty := !policy.AllProjects || policy.Tag != ""
		for st := range backup.Standings(rd, policy, now.Time()) {
			empty = empty && st.Kind != backups.KindInstance
			if !st.Overdue && st.Obstacle == "" {
				continue
			}
			list := overdue
			if st.Obstacle != "" {
				list = skipped
			}
			list.add(st.ProjectID, fmt.Sprint(st.Kind, " ", cmp.Or(st.Name, st.ID)), structs.TimeOf(st.Since))
		}
		all = append(all, ofPolicy(backupOverdue, policy, "is overdue for", overdue)...)
		all = append(all, ofPolicy(backupSkipped, policy, "cannot back up", skipped)...)
		if empty {
			all = append(all, problem{key: key{backupPolicyEmpty, policy.ProjectID, policy.ID},
				what: "Backup policy " + policy.Name + " covers no instance",
				next: command("backup policy status", policy.ID)})
		}
	}
	return all
}

func ofPolicy(kind *Kind, policy *backups.Policy, verb string, projects tallies[structs.ProjectID]) (all []problem) {
	status := command("backup policy status", policy.ID)
	for project, t := range projects {
		p := problem{key: key{kind, project, policy.ID}, since: t.since, next: status, nextOutside: status,
			what: fmt.Sprintf("Backup policy %s %s %s", policy.Name, verb, t)}
		if project != "" && project != policy.ProjectID { // its members cannot read the policy
			p.what, p.next = fmt.Sprintf("The cloud's backup policy %s %s", verb, t), command("backup list")
		}
		all = append(all, p)
	}
	return all
}
