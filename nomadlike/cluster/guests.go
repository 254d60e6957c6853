package cluster

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// guestOn returns an instance that is on the host, or on its way to it. A host learns nothing about
// the others.
func guestOn(r state.Reader, host networks.HostSession, id structs.InstanceID) (*instances.Instance, error) {
	if err := checkHostSession(r, host); err != nil {
		return nil, err
	}
	if ins := instances.GetInstance(r, id); ins != nil && !ins.Deleted() {
		for c := range instances.Claims(r, id) {
			if c.HostID == host.HostID {
				return ins, nil
			}
		}
	}
	return nil, instances.NotFound(id)
}

// guestGet is Guest.Get.
func (s *Server) guestGet(ctx context.Context, req *instances.GuestRequest) (*guestdata.Guest, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	ins, err := guestOn(r, req.HostSession, req.InstanceID)
	if err != nil {
		return nil, err
	}
	g := guestdata.Of(ins, guestdata.Interfaces(r, ins.ID))
	g.AddVolumes(r)
	g.AddRunner(r, ins)
	g.AddCRL(r, ins.ProjectID)
	g.AddAgentBuild(r, ins)
	g.AddEC2(r, ins, s.cfg.AWSRegion)
	g.Domain = guestdata.DefaultDomain
	return g, nil
}

// guestProgram is Guest.Program. A host asks only for a runner that has shown its token, so the slot of a run
// learns from this call that its guest has one.
func (s *Server) guestProgram(ctx context.Context, req *instances.GuestRequest) (*guestdata.Program, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	ins, err := guestOn(r, req.HostSession, req.InstanceID)
	if err != nil {
		return nil, err
	}
	p, err := guestdata.ProgramOf(r, ins)
	if err != nil {
		return nil, err
	}
	slot := jobs.SlotOf(r, ins.ID)
	if slot.Run == 0 || slot.Health.Verdict != networks.Unchecked {
		return p, nil
	}
	if ins.HostID != req.HostID { // the report would be ignored
		return nil, structs.Errorf(structs.KindConflict, "the instance is moving")
	}
	_, err = s.guestHealth(ctx, &commands.HealthRequest{HostID: req.HostID, Epoch: req.Epoch,
		Reports: []commands.HealthReport{{InstanceID: ins.ID, Boot: slot.Health.Boot}}})
	return p, err
}

// guestSetPassword is Guest.SetPassword.
func (s *Server) guestSetPassword(ctx context.Context, req *instances.GuestPasswordRequest) (*structs.Ack, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	ins, err := guestOn(r, req.HostSession, req.InstanceID)
	if err != nil {
		return nil, err
	}
	if err := guestdata.Of(ins, nil).CheckPassword([]byte(req.Password)); err != nil {
		return nil, err
	}
	_, err = commands.InstancePassword.Propose(ctx, s, &instances.InstancePasswordRequest{ID: ins.ID,
		Password: req.Password, Now: now()})
	return &structs.Ack{}, err
}

// guestSetResult is Guest.SetResult.
func (s *Server) guestSetResult(ctx context.Context, req *instances.GuestResultRequest) (*structs.Ack, error) {
	r, err := s.Read(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := guestOn(r, req.HostSession, req.InstanceID); err != nil {
		return nil, err
	}
	exit := &commands.ExitRequest{InstanceID: req.InstanceID, Code: int(req.Code)}
	news, err := exit.News(r)
	if news {
		_, err = commands.JobExit.Propose(ctx, s, exit)
	}
	return &structs.Ack{}, err
}

// guestHealth is Guest.Health. The command ignores reports about the instances of other hosts.
func (s *Server) guestHealth(ctx context.Context, req *commands.HealthRequest) (*structs.Ack, error) {
	_, err := commands.JobHealth.Propose(ctx, s, req)
	return &structs.Ack{}, err
}
