package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleSetPolicy is the rule for setting and deleting policies. One for all projects also needs an administrator.
var RuleSetPolicy = policy.Define("kilonova:backup_policies:set", policy.MemberOrAdmin)

var policyName = lazyregexp.New(`^[a-zA-Z0-9][\w.-]{0,62}$`)

func policyID(project structs.ProjectID, name string) string {
	return uuids.Derive(uuids.OID, "backup-policy/"+string(project)+"/"+name)
}

// FindPolicy returns the policy with an id, or that of the caller's project with a name.
func FindPolicy(rd state.Reader, caller policy.Caller, asked string) (*backups.Policy, error) {
	p := cmp.Or(backups.GetPolicy(rd, policyID(caller.ProjectID, asked)), backups.GetPolicy(rd, asked))
	if p == nil || !caller.Can(policy.SeeProject, policy.Target{ProjectID: p.ProjectID}) {
		return nil, structs.Errorf(structs.KindNotFound, "the project has no backup policy %.80q", asked)
	}
	return p, nil
}

// PolicyChange counts what the replacement of a policy costs.
type PolicyChange struct {
	// Expiring are the backups that the old policy kept, and the new one does not.
	Expiring int
	// Dropped are the instances and volumes that only the old policy covered.
	Dropped int
}

// SetPolicy creates or replaces the policy of the caller's project with a name. The backups that it does not keep
// expire at the next scan.
func (s *Service) SetPolicy(ctx context.Context, caller policy.Caller, p backups.Policy) (PolicyChange, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return PolicyChange{}, err
	}
	if err := s.completePolicy(ctx, rd, caller, &p); err != nil {
		return PolicyChange{}, err
	}
	_, err = backups.PolicySet.Propose(ctx, s.core, &backups.PolicyRequest{Policy: p, Admin: caller.IsAdmin()})
	if err != nil {
		return PolicyChange{}, err
	}
	return changeOf(rd, p, s.Now()), nil
}

// completePolicy checks a policy that a user has sent, and sets its other fields.
func (s *Service) completePolicy(ctx context.Context, rd state.Reader, caller policy.Caller, p *backups.Policy) error {
	if err := caller.Authorize(RuleSetPolicy, caller.Own()); err != nil {
		return err
	}
	if caller.ProjectID == "" {
		return structs.Errorf(structs.KindForbidden, "a backup policy belongs to a project (want a token for one)")
	}
	p.ID, p.CreatedAt = policyID(caller.ProjectID, p.Name), s.now()
	p.ProjectID, p.UserID = caller.ProjectID, caller.UserID
	p.TimeZone = cmp.Or(p.TimeZone, "UTC")
	if err := cmp.Or(checkPolicy(p), checkExclusions(rd, caller, p)); err != nil {
		return err
	}
	to, err := s.Targets.writableBy(ctx, p.Target, settings.GetClusterSettings(rd).ClusterID)
	if err == nil && !settings.Reached(rd, fsm.FormatKeeping) { // an older leader needs a name
		p.Target = to.Name
	}
	return err
}

// changeOf compares a policy with the one in rd that it replaces.
func changeOf(rd state.Reader, p backups.Policy, now time.Time) (change PolicyChange) {
	old := backups.GetPolicy(rd, p.ID)
	if old == nil {
		return change
	}
	p.Meta = old.Meta
	for of := range sourcesOf(rd, old) {
		if !covers(rd, &p, of) {
			change.Dropped++
		}
	}
	for f := range backups.Folders(rd) {
		if f.ReadOnly || (!p.AllProjects && f.ProjectID != p.ProjectID) {
			continue
		}
		anyway := expiredBy(rd, old, f.Key, now)
		for _, b := range expiredBy(rd, &p, f.Key, now) {
			if !slices.ContainsFunc(anyway, func(other *backups.Backup) bool { return other.ID == b.ID }) {
				change.Expiring++
			}
		}
	}
	return change
}

const maxExclusions = 1000

// checkExclusions refuses an id that would exclude nothing. One that the policy has already may be of a deleted record.
func checkExclusions(rd state.Reader, caller policy.Caller, p *backups.Policy) error {
	if len(p.Exclude) > maxExclusions {
		return invalid("the policy has %d exclusions (want at most %d)", len(p.Exclude), maxExclusions)
	}
	old := cmp.Or(backups.GetPolicy(rd, p.ID), &backups.Policy{})
	inScope := func(project structs.ProjectID) bool {
		return project == p.ProjectID || (p.AllProjects && caller.IsAdmin())
	}
	for _, id := range p.Exclude {
		ins, v := instances.GetInstance(rd, structs.InstanceID(id)), volumes.GetVolume(rd, structs.VolumeID(id))
		switch {
		case old.Excludes(id):
		case ins != nil && inScope(ins.ProjectID):
		case v != nil && inScope(v.ProjectID) && isRootVolume(rd, v):
			return invalid("cannot exclude volume %s, because every backup needs its root disk: exclude its instance", id)
		case v != nil && inScope(v.ProjectID):
		case caller.IsAdmin() && instances.GetHost(rd, structs.HostID(id)) != nil:
		case caller.IsAdmin() && p.AllProjects && identities.GetProject(rd, structs.ProjectID(id)) != nil:
		default:
			return invalid("cannot exclude %.80q (want the id of an instance or volume that the policy covers; for "+
				"administrators, also that of a host or project)", id)
		}
	}
	return nil
}

func isRootVolume(rd state.Reader, v *volumes.Volume) bool {
	for a := range volumes.VolumeAttachments(rd, v.ID) {
		if a.Disk != nil && a.Disk.BootIndex == 0 {
			return true
		}
	}
	return false
}

// maxKept leaves room below backups.MaxPerSource for the next run, and for backups that users ask for.
const maxKept = 180

func checkPolicy(p *backups.Policy) error {
	if !policyName.MatchString(p.Name) || uuids.Valid(p.Name) {
		return invalid("invalid name %.80q of a policy (want 1 to 63 letters, digits and _.-, and no id)", p.Name)
	}
	if _, err := schedule.Parse(p.Cron, p.TimeZone); err != nil {
		return invalid("%v", err)
	}
	if len([]rune(p.Tag)) > 60 {
		return invalid("the tag is too long (want at most 60 characters)")
	}
	total := 0
	for _, n := range []int{p.Keep.Last, p.Keep.Hourly, p.Keep.Daily, p.Keep.Weekly, p.Keep.Monthly, p.Keep.Yearly} {
		if n < 0 || n > maxKept {
			return invalid("invalid number %d in keep (want 0 to %d)", n, maxKept)
		}
		total += n
	}
	if total == 0 || total > maxKept {
		return invalid("the policy keeps %d backups of an instance (want 1 to %d)", total, maxKept)
	}
	return nil
}

// policyToChange is FindPolicy for a caller who must be entitled to set policies.
func (s *Service) policyToChange(ctx context.Context, caller policy.Caller,
	asked string) (state.Reader, *backups.Policy, error) {
	if err := caller.Authorize(RuleSetPolicy, caller.Own()); err != nil {
		return nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	p, err := FindPolicy(rd, caller, asked)
	return rd, p, err
}

// RunPolicy makes all backups of a policy due, as a time of its schedule does.
func (s *Service) RunPolicy(ctx context.Context, caller policy.Caller, asked string) error {
	_, p, err := s.policyToChange(ctx, caller, asked)
	if err != nil {
		return err
	}
	_, err = backups.PolicySet.Propose(ctx, s.core, &backups.PolicyRequest{
		Policy: backups.Policy{ID: p.ID, AskedAt: s.now()}, Run: true, Admin: caller.IsAdmin()})
	return err
}

// DeletePolicy deletes a policy that no job names. Its backups stay, and do not expire.
func (s *Service) DeletePolicy(ctx context.Context, caller policy.Caller, asked string) error {
	rd, p, err := s.policyToChange(ctx, caller, asked)
	if err != nil {
		return err
	}
	for j := range jobs.OfProject(rd, p.ProjectID) {
		names := func(g jobs.Group) bool { return g.Backup == p.Name }
		if j.Goal == jobs.Running && slices.ContainsFunc(jobs.CurrentVersion(rd, j).Groups, names) {
			return conflict("job %s names the backup policy %s: change or stop the job first", j.Job, p.Name)
		}
	}
	_, err = backups.PolicySet.Propose(ctx, s.core, &backups.PolicyRequest{Policy: backups.Policy{ID: p.ID},
		Delete: true, Admin: caller.IsAdmin()})
	return err
}

// NextRun returns the next time of a policy's schedule.
func NextRun(p *backups.Policy, now time.Time) time.Time {
	s, err := schedule.Parse(p.Cron, p.TimeZone)
	if err != nil {
		return time.Time{}
	}
	return s.Next(now).UTC()
}
