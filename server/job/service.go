package job

import (
	"context"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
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
	RuleSource   = policy.Define("kilonova:jobs:source", policy.MemberOrAdmin)
)

// Options are the services that jobs use.
type Options struct {
	Compute *compute.Service
	// Network and Volumes are the cloud's own services. Neutron and Cinder replace them.
	Network *network.Service
	Volumes *volume.Service
	Neutron *neutron.Client
	Cinder  *cinder.Client
	// Tokens gives the present roles of a job's owner, and Issuer, if set, a token for external services.
	// Trusts replaces both in a cloud with an external Keystone.
	Tokens revocation.Rechecker
	Issuer Issuer
	Trusts Trusts
	// Images is the cloud's own Image service, or nil. Transport reaches the regions of a federation, and Signer
	// makes the tokens of a rollout's owner for them; it is nil with an external Keystone.
	Images    *image.Service
	Transport func(region string) http.RoundTripper
	Signer    Issuer
	// Output reads the output of a command from the host of its guest. Objects keeps it when the guest goes.
	Output  func(ctx context.Context, ins *instances.Instance, offset int64) (*jobs.Output, error)
	Objects *objectstore.Store
	// Policy has the rules in force; nil means the defaults.
	Policy *policy.Live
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

// put commits a job. old is its present record, or nil.
func (s *Service) put(ctx context.Context, old *jobs.Job, r *jobs.PutRequest) error {
	if old != nil {
		r.IfIndex = old.ModifyIndex
	}
	r.Job.UpdatedAt = s.Compute.Time()
	_, err := jobs.JobPut.Propose(ctx, s.core, r)
	return err
}
