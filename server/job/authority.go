package job

import (
	"context"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// tokenLife is that of the tokens for external services, which last for one turn.
const tokenLife = 15 * time.Minute

// Issuer signs tokens of this cluster's Identity service. token.Authenticator implements it.
type Issuer interface {
	Renew(t *policy.Token, life time.Duration) (string, error)
}

// Trusts lets the service user of an external Keystone act as other users. keystone.Authenticator
// implements it.
type Trusts interface {
	Delegate(ctx context.Context, caller policy.Caller) (trustID string, err error)
	Assume(ctx context.Context, trustID string) (string, *policy.Token, error)
}

// ownerOf returns the caller as the owner of a job.
func ownerOf(caller policy.Caller) (jobs.Owner, error) {
	switch {
	case caller.ProjectID == "":
		return jobs.Owner{}, structs.Errorf(structs.KindForbidden, "a job belongs to a project (want a token for one)")
	case caller.Claims != nil && caller.Claims.Confined:
		return jobs.Owner{}, structs.Errorf(structs.KindForbidden, "the token of a job cannot own a job")
	case caller.Claims != nil && caller.Claims.AccessRules != nil:
		return jobs.Owner{}, structs.Errorf(structs.KindForbidden,
			"a job would do more than the access rules of this token allow (want a token without them)")
	}
	return jobs.Owner{UserID: caller.UserID, TrustID: caller.TrustID, ApplicationCredID: caller.ApplicationCredID}, nil
}

// delegate gives a job that the caller is to own a trust, if the cloud has an external Keystone.
func (s *Service) delegate(ctx context.Context, caller policy.Caller, j *jobs.Job) (err error) {
	if s.Trusts != nil {
		j.Owner.TrustID, err = s.Trusts.Delegate(ctx, unprivileged(caller))
	}
	return err
}

// takeOver makes the caller the owner of a job. An administrator from another project leaves the owner as it is,
// because a job acts with a role in its own project.
func (s *Service) takeOver(ctx context.Context, caller policy.Caller, j *jobs.Job) error {
	owner, err := ownerOf(caller)
	if err != nil {
		return err
	}
	if caller.Claims != nil && caller.Claims.ProjectID != j.ProjectID {
		return nil
	}
	j.Owner = owner
	return s.delegate(ctx, caller, j)
}

// unprivileged returns the caller without the roles that reach beyond a project.
func unprivileged(caller policy.Caller) policy.Caller {
	caller.Roles = slices.DeleteFunc(slices.Clone(caller.Roles), policy.ReachesBeyondProject)
	return caller
}

// actAs returns the owner of a job with the roles of this moment. A password change has no effect on it.
func (s *Service) actAs(ctx context.Context, j *jobs.Job) (policy.Caller, error) {
	text, token, err := s.tokenOf(ctx, j)
	if structs.IsKind(err, structs.KindUnavailable) {
		return policy.Caller{}, err
	} else if err != nil {
		return policy.Caller{}, structs.Errorf(structs.KindForbidden,
			"the job's user %s, or that user's role, trust or application credential, is gone; any member can "+
				"take over with `kilonova job run` or `stop`", j.Owner.UserID)
	}
	var rules *policy.Set
	if s.Policy != nil {
		rules = s.Policy.Set()
	}
	caller := unprivileged(token.Caller(rules))
	if caller.IsAdmin() { // by a policy file
		return policy.Caller{}, structs.Errorf(structs.KindForbidden,
			"the job's user %s is an administrator by another role than admin (want a member to run the job)",
			j.Owner.UserID)
	}
	caller.Token, caller.RequestID = policy.NewSecret(text), "req-"+nomadlike.NewUUID()
	return caller, nil
}

func (s *Service) tokenOf(ctx context.Context, j *jobs.Job) (string, *policy.Token, error) {
	if s.Trusts != nil {
		return s.Trusts.Assume(ctx, j.Owner.TrustID)
	}
	token, err := s.Tokens.Recheck(&policy.Token{UserID: j.Owner.UserID, ProjectID: j.ProjectID,
		TrustID: j.Owner.TrustID, ApplicationCredID: j.Owner.ApplicationCredID, IssuedAt: s.Compute.Time()})
	if err != nil || s.Issuer == nil {
		return "", token, err
	}
	confined := *token
	confined.Confined = true
	text, err := s.Issuer.Renew(&confined, tokenLife)
	return text, token, err
}
