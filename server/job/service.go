// Package job is the job service. It checks and stores what users submit, and as a duty of the leader
// it creates, changes, repairs and deletes the instances of jobs through the other services.
//
// A file goes through parse, resolve and survey into a version. The keeper gives each job turns. In a
// turn, a view decides without side effects: a situation about each slot, and a rollout about each group
// of a service. Then the keeper takes the actions, and records the outcomes.
package job

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/revocation"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// The rules for changes of jobs, and for consoles.
var (
	RuleRun   = policy.Define("kilonova:jobs:run", policy.MemberOrAdmin)
	RuleScale = policy.Define("kilonova:jobs:scale", policy.MemberOrAdmin)
	RuleStop  = policy.Define("kilonova:jobs:stop", policy.MemberOrAdmin)

	RulePlan     = policy.Define("kilonova:jobs:plan", policy.MemberOrAdmin)
	RuleRevert   = policy.Define("kilonova:jobs:revert", policy.MemberOrAdmin)
	RuleRestart  = policy.Define("kilonova:jobs:restart", policy.MemberOrAdmin)
	RuleDispatch = policy.Define("kilonova:jobs:dispatch", policy.MemberOrAdmin)
	RuleOrder    = policy.Define("kilonova:jobs:deployment", policy.MemberOrAdmin)
	RuleLog      = policy.Define("kilonova:jobs:log", policy.MemberOrAdmin)
)

// Options are the services that jobs use.
type Options struct {
	Compute *compute.Service
	Images  *image.Service
	// Network and Volumes are nil if the cloud has no such service of its own.
	Network *network.Service
	Volumes *volume.Service
	// Tokens gives the present roles of a job's owner.
	Tokens revocation.Rechecker
	// Policy has the rules in force; nil means the defaults.
	Policy *policy.Live
	// External names an external service that the cloud uses, such as "Keystone", or is "". Jobs have no
	// token for one, so they cannot be submitted then.
	External string
}

// Service is the job service. Its methods authorize the caller, and work in the caller's project.
type Service struct {
	Options
	core nomadlike.Core
}

// New returns the service of a cluster.
func New(core nomadlike.Core, o Options) *Service { return &Service{Options: o, core: core} }

// Find returns a job of the caller's project, or KindNotFound.
func Find(rd state.Reader, caller policy.Caller, name string) (*jobs.Job, error) {
	if j := jobs.Get(rd, jobs.Key{ProjectID: caller.ProjectID, Job: name}); j != nil {
		return j, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "the project has no job %.80q", name)
}

// ownerOf returns the caller as the owner of a job.
func ownerOf(caller policy.Caller) (jobs.Owner, error) {
	switch {
	case caller.ProjectID == "":
		return jobs.Owner{}, structs.Errorf(structs.KindForbidden, "a job belongs to a project (want a token for one)")
	case caller.Claims != nil && caller.Claims.AccessRules != nil:
		return jobs.Owner{}, structs.Errorf(structs.KindForbidden,
			"a job would do more than the access rules of this token allow (want a token without them)")
	}
	return jobs.Owner{UserID: caller.UserID, TrustID: caller.TrustID, ApplicationCredID: caller.ApplicationCredID}, nil
}

// unprivileged returns the caller without the roles that reach beyond a project.
func unprivileged(caller policy.Caller) policy.Caller {
	caller.Roles = slices.DeleteFunc(slices.Clone(caller.Roles), func(role string) bool {
		return strings.EqualFold(role, "admin") || strings.EqualFold(role, "service")
	})
	return caller
}

// actAs returns the owner of a job with the roles of this moment. A password change has no effect on it.
func (s *Service) actAs(j *jobs.Job) (policy.Caller, error) {
	if s.External != "" {
		return policy.Caller{}, s.errExternal()
	}
	token, err := s.Tokens.Recheck(&policy.Token{UserID: j.Owner.UserID, ProjectID: j.ProjectID,
		TrustID: j.Owner.TrustID, ApplicationCredID: j.Owner.ApplicationCredID, IssuedAt: s.Compute.Time()})
	if err != nil {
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
	caller.RequestID = "req-" + nomadlike.NewUUID()
	return caller, nil
}

func (s *Service) errExternal() error {
	return structs.Errorf(structs.KindNotSupported, "jobs do not work with an external %s", s.External)
}

// put commits a job. old is its present record, or nil.
func (s *Service) put(ctx context.Context, old *jobs.Job, r *jobs.PutRequest) error {
	if old != nil {
		r.IfIndex = old.ModifyIndex
	}
	r.Job.UpdatedAt = s.Compute.Time()
	_, err := jobs.JobPut.Propose(ctx, s.core, r)
	return err
}
