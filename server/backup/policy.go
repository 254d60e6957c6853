package backup

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/schedule"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleSetPolicy is the rule for setting and deleting policies. One for all projects also needs an administrator.
var RuleSetPolicy = policy.Define("kilonova:backup_policies:set", policy.MemberOrAdmin)

var policyName = lazyregexp.New(`^[a-zA-Z0-9][\w.-]{0,62}$`)

func policyID(project structs.ProjectID, name string) string {
	return uuid.NewSHA1(uuid.NameSpaceOID, []byte("backup-policy/"+string(project)+"/"+name)).String()
}

// FindPolicy returns the policy with an id, or that of the caller's project with a name.
func FindPolicy(rd state.Reader, caller policy.Caller, asked string) (*backups.Policy, error) {
	p := cmp.Or(backups.GetPolicy(rd, policyID(caller.ProjectID, asked)), backups.GetPolicy(rd, asked))
	if p == nil || !caller.Can(policy.SeeProject, policy.Target{ProjectID: p.ProjectID}) {
		return nil, structs.Errorf(structs.KindNotFound, "the project has no backup policy %.80q", asked)
	}
	return p, nil
}

// SetPolicy creates or replaces the policy of the caller's project with a name. The backups that it does not keep
// expire at the next scan.
func (s *Service) SetPolicy(ctx context.Context, caller policy.Caller, p backups.Policy) (err error) {
	if err := caller.Authorize(RuleSetPolicy, caller.Own()); err != nil {
		return err
	}
	if caller.ProjectID == "" {
		return structs.Errorf(structs.KindForbidden, "a backup policy belongs to a project (want a token for one)")
	}
	p.TimeZone = cmp.Or(p.TimeZone, "UTC")
	if err := checkPolicy(&p); err != nil {
		return err
	}
	p.Target, err = s.Targets.writable(ctx, p.Target)
	if err != nil {
		return err
	}
	p.ID, p.CreatedAt = policyID(caller.ProjectID, p.Name), s.now()
	p.ProjectID, p.UserID = caller.ProjectID, caller.UserID
	_, err = backups.PolicySet.Propose(ctx, s.core, &backups.PolicyRequest{Policy: p, Admin: caller.IsAdmin()})
	return err
}

// maxKept leaves room below backups.MaxPerInstance for the next run, and for backups that users ask for.
const maxKept = 180

func checkPolicy(p *backups.Policy) error {
	if !policyName.MatchString(p.Name) || uuid.Validate(p.Name) == nil {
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

// DeletePolicy deletes a policy. Its backups stay, and do not expire.
func (s *Service) DeletePolicy(ctx context.Context, caller policy.Caller, asked string) error {
	if err := caller.Authorize(RuleSetPolicy, caller.Own()); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	p, err := FindPolicy(rd, caller, asked)
	if err != nil {
		return err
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

// Standing says how well a policy covers one instance.
type Standing struct {
	Instance *instances.Instance
	// Last is the policy's newest available backup of the instance, and Run its newest record with any status
	// but deleting. Each may be nil.
	Last, Run *backups.Backup
	// Due is set from a time of the schedule until there is a backup that began after it.
	Due bool
	// Overdue is Due after a failure, after a further time of the schedule, or after a day.
	Overdue bool
}

// Standings iterates over the instances that a policy selects.
func Standings(rd state.Reader, p *backups.Policy, now time.Time) iter.Seq[Standing] {
	var latest, previous time.Time
	if s, err := schedule.Parse(p.Cron, p.TimeZone); err == nil {
		latest = s.Latest(p.CreatedAt.Time(), now)
		if !latest.IsZero() {
			previous = s.Latest(p.CreatedAt.Time(), latest.Add(-time.Second))
		}
	}
	all := instances.Instances(rd, p.ProjectID)
	if p.AllProjects {
		all = instances.AllInstances(rd)
	}
	return func(yield func(Standing) bool) {
		for ins := range all {
			if !selects(p, ins) {
				continue
			}
			st := standingOf(rd, p, ins)
			st.Due = st.lacks(latest)
			failed := st.Run != nil && st.Run.Status != backups.Available && st.Run.Status != backups.Creating &&
				st.Run.Status != backups.Cancelled
			st.Overdue = st.Due && (failed || st.lacks(previous) || now.Sub(latest) > day)
			if !yield(st) {
				return
			}
		}
	}
}

// selects leaves out the instances whose disks do not change, and cannot be read: shelved ones, and those that were
// never built.
func selects(p *backups.Policy, ins *instances.Instance) bool {
	shelved := ins.VM == instances.VMShelved || ins.VM == instances.VMShelvedOffloaded
	return ins.Counts() && !shelved && !ins.LaunchedAt.IsZero() && (p.Tag == "" || slices.Contains(ins.Tags, p.Tag))
}

func standingOf(rd state.Reader, p *backups.Policy, ins *instances.Instance) Standing {
	st := Standing{Instance: ins}
	for b := range backups.OfInstance(rd, ins.ID) {
		if b.PolicyID != p.ID || b.Status == backups.Deleting {
			continue
		}
		st.Run = cmp.Or(st.Run, b)
		if b.Status == backups.Available {
			st.Last = b
			break
		}
	}
	return st
}

// Since returns the time from which the instance's changes are in no backup of the policy.
func (st Standing) Since() time.Time {
	if st.Last != nil {
		return st.Last.CreatedAt.Time()
	}
	return st.Instance.CreatedAt.Time()
}

// lacks reports whether the instance has no backup for a time of the schedule, which may be zero.
func (st Standing) lacks(at time.Time) bool { return st.Since().Before(at) }
