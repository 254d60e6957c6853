package compute

import (
	"context"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Service is the Compute service. Its methods authorize the caller and return errors with a kind
// and with the messages of Nova. It is safe for concurrent use, and keeps no state outside the
// core.
type Service struct {
	Options
	Services
	core        nomadlike.Core
	signatures  *signature.Verifier
	simulations chan struct{}      // has an element for each that runs
	receiving   singleflight.Group // by the id of another region's order
}

// New returns the service of a cluster. A service that is nil in the other services does not exist
// in the cloud.
func New(core nomadlike.Core, o Options, others Services) *Service {
	if o.Now == nil { // the days for which a repair keeps disks count from the time in a command
		o.Now = func() time.Time { return core.WallClock().Stamp() }
	}
	o = o.WithDefaults()
	if o.Images == nil {
		o.Images = ClusterImages(image.New(core, image.Options{}))
	}
	return &Service{Options: o, Services: others.WithDefaults(), core: core,
		signatures: signature.NewVerifier(core, o.Images), simulations: make(chan struct{}, maxSimulations)}
}

// Instance returns an instance that the caller may apply the rule to, and the state that it was
// read from. An instance of another project is KindNotFound, like one that does not exist or was
// deleted.
func (s *Service) Instance(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.InstanceID) (state.Reader, *instances.Instance, error) {
	rd, ins, err := s.InstanceOrDeleted(ctx, caller, rule, id)
	if err == nil && ins.Deleted() {
		return rd, nil, NoInstance(id)
	}
	return rd, ins, err
}

// InstanceOrDeleted is Instance that also returns deleted instances whose record still exists.
func (s *Service) InstanceOrDeleted(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.InstanceID) (state.Reader, *instances.Instance, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return rd, nil, err
	}
	ins := instances.GetInstance(rd, id)
	if ins == nil || !caller.Can(policy.SeeProject, policy.Target{ProjectID: ins.ProjectID}) {
		return rd, nil, NoInstance(id)
	}
	if err := caller.Authorize(rule, owner(ins)); err != nil {
		return rd, nil, err
	}
	return rd, ins, nil
}

// NoInstance is the error for an instance that does not exist or that the caller may not see.
func NoInstance(id structs.InstanceID) error { return notFound("Instance %s could not be found.", id) }

// owner returns the target of rules about an instance.
func owner(ins *instances.Instance) policy.Target {
	return policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID}
}
