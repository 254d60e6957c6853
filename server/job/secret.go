package job

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for secrets. A submission of a job that has secrets needs RuleReadSecret, too.
var (
	RuleReadSecret  = policy.Define("kilonova:secrets:read", policy.MemberOrAdmin)
	RuleWriteSecret = policy.Define("kilonova:secrets:write", policy.MemberOrAdmin)
)

var secretName = lazyregexp.New(`^[a-zA-Z0-9][\w.-]{0,62}$`)

// CheckSecretName returns KindInvalid for a name that no secret can have. The error does not repeat it, because
// it may be a value in the wrong place.
func CheckSecretName(name string) error {
	if !secretName.MatchString(name) {
		return structs.Errorf(structs.KindInvalid, "invalid name of a secret (want 1 to 63 letters, digits and _.-)")
	}
	return nil
}

// PutSecret gives a secret of the caller's project a value.
func (s *Service) PutSecret(ctx context.Context, caller policy.Caller, name string, value []byte) error {
	if err := cmp.Or(caller.Authorize(RuleWriteSecret, caller.Own()), CheckSecretName(name)); err != nil {
		return err
	}
	if caller.ProjectID == "" {
		return structs.Errorf(structs.KindForbidden, "a secret belongs to a project (want a token for one)")
	}
	if len(value) == 0 || len(value) > jobs.MaxSecretBytes {
		return structs.Errorf(structs.KindInvalid, "the secret is empty or too large (want 1 byte to %d KiB)",
			jobs.MaxSecretBytes>>10)
	}
	_, err := jobs.SecretPut.Propose(ctx, s.core, &jobs.Secret{ProjectID: caller.ProjectID, Name: name, Value: value,
		UserID: caller.UserID, CreatedAt: s.Compute.Time()})
	return err
}

// DeleteSecret deletes a secret of the caller's project. It fails with KindConflict while a job uses it.
func (s *Service) DeleteSecret(ctx context.Context, caller policy.Caller, name string) error {
	return s.change(ctx, caller, RuleWriteSecret, func(rd state.Reader) error {
		_, err := jobs.FindSecret(rd, caller.ProjectID, name)
		if err == nil {
			_, err = jobs.SecretDelete.Propose(ctx, s.core, &jobs.Secret{ProjectID: caller.ProjectID, Name: name})
		}
		return err
	})
}

// Renew submits a copy of a job's version with the newest version of a secret, and makes the caller its owner.
// The caller has approved no plan, so Renew neither corrects drift nor continues another deployment.
func (s *Service) Renew(ctx context.Context, caller policy.Caller, name, secretName string) error {
	return s.change(ctx, caller, RuleRun, func(rd state.Reader) error {
		j, err := Find(rd, caller, name)
		if err != nil {
			return err
		}
		secret, err := jobs.FindSecret(rd, j.ProjectID, secretName)
		if err != nil {
			return err
		}
		if j.Goal != jobs.Running {
			return conflict("job %s is stopped: `kilonova job run` gives it the newest secrets", name)
		}
		sub, err := s.begin(rd, caller, name)
		if err != nil {
			return err
		}
		sub.renews = true
		sub.mark(nil, 0) // a rollout would take this version for its revert
		var problems Problems
		top := scope{all: &problems}
		if err := s.check(ctx, caller, rd, top, sub, withSecret(sub.present, secret)); err != nil || !sub.isNew() {
			return err
		}
		if len(problems) > 0 {
			return conflict("job %s cannot be submitted: %v", name, problems)
		}
		if err := checkRenewal(rd, sub); err != nil {
			return err
		}
		return s.submit(ctx, caller, rd, sub)
	})
}

// checkRenewal refuses a renewal that would do more to a service than change a secret.
func checkRenewal(rd state.Reader, sub *submission) error {
	if sub.version.Batch {
		return nil
	}
	stable := jobs.StableVersion(rd, sub.job.Key)
	pending := stable != nil && stable.Number != sub.present.Number
	if pending || len(sub.old.Counts) > len(sub.present.Groups) {
		return conflict("job %s has an unfinished change: wait for it, or run the job's file", sub.job.Job)
	}
	for _, g := range sub.groups {
		if g.Update.Allow < jobs.InPlace && g.worst.has("program") {
			return conflict("group %s allows no change", g.Name)
		}
		if g.worst.class() > jobs.InPlace || len(g.drifted) > 0 {
			return conflict("slots of group %s differ from the job's file: plan and run that", g.Name)
		}
	}
	return nil
}

// withSecret returns a copy of a version whose files have another version of a secret.
func withSecret(old *jobs.Version, secret *jobs.Secret) *jobs.Version {
	v := old.Copy()
	v.Groups, v.CopyOf = slices.Clone(v.Groups), 0
	for i := range v.Groups {
		g := &v.Groups[i]
		if g.Program == nil {
			continue
		}
		g.Program = new(*g.Program)
		g.Program.Files = slices.Clone(g.Program.Files)
		for n, f := range g.Program.Files {
			if f.Secret == secret.Name {
				g.Program.Files[n].SecretVersion = secret.Version
			}
		}
		if !v.Batch {
			g.Checks = append([]networks.Check{runnerCheck(g)}, g.Checks[1:]...)
		}
	}
	return v
}
