package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleImport is the rule for all requests of an import. The first one also needs the rules of an instance's
// creation.
var RuleImport = policy.DefineForTarget("kilonova:imports:create", policy.MemberOrAdmin)

// importLifetime is the time after its last session at which an unfinished import is deleted.
const importLifetime = 7 * 24 * time.Hour

// BeginImport creates the stopped instance of an import. If an earlier request for the same machine has done that,
// it opens the disks again.
func (s *Service) BeginImport(ctx context.Context, caller policy.Caller, computing *compute.Service,
	req *api.ImportRequest) (*api.Import, error) {
	if err := caller.Authorize(RuleImport, caller.Own()); err != nil {
		return nil, err
	}
	m, err := acceptManifest(req)
	if err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	name, fingerprint := strings.TrimSpace(cmp.Or(req.Name, m.Instance.Name)), fingerprintOf(m, req)
	ins, err := earlierImport(rd, caller.ProjectID, name, fingerprint)
	switch {
	case err != nil:
		return nil, err
	case ins != nil && req.DryRun:
		return s.Import(ctx, caller, ins.ID, "")
	case ins != nil:
		return s.continueImport(ctx, caller, rd, ins.ID)
	}
	c := &copier{computing: computing, caller: caller, rd: rd, manifest: m, imported: fingerprint, dryRun: req.DryRun,
		req: &api.BackupRestoreRequest{Name: name, FlavorID: req.FlavorID, Networks: req.Networks,
			VolumeType: req.VolumeType, Zone: req.Zone, Stopped: true}}
	created, err := c.create(ctx)
	if err != nil {
		return nil, err
	}
	flavor := cmp.Or(instances.GetFlavor(rd, structs.FlavorID(c.spec.FlavorID)), &instances.Flavor{})
	view := &api.Import{ID: created.InstanceID, Name: name, Status: "building", Plan: c.plan(flavor),
		TakesUEFIVariables: takesVariables(flavor, m.Instance.ImageProperties)}
	if req.DryRun {
		view.Status = "planned"
	}
	return view, nil
}

// earlierImport returns the unfinished import of the same machine, or nil. It refuses the name of any other
// instance, so that a repeated command neither makes a twin nor overwrites another machine.
func earlierImport(rd state.Reader, project structs.ProjectID, name, fingerprint string) (*instances.Instance, error) {
	var refusal error
	for ins := range instances.Instances(rd, project) {
		switch {
		case ins.Name != name || ins.VM == instances.VMSoftDeleted:
		case !ins.Importing():
			refusal = conflict("instance %s has the name %q (want another one, as with -name)", ins.ID, name)
		case ins.Incomplete.Import != fingerprint:
			refusal = conflict("the unfinished import %s has the name %q, and other hardware, files or options "+
				"(want the same, another name, or to delete that instance)", ins.ID, name)
		default:
			return ins, nil
		}
	}
	return nil, refusal
}

// plan describes the instance that the copier has asked for.
func (c *copier) plan(flavor *instances.Flavor) *api.ImportPlan {
	plan := &api.ImportPlan{Flavor: flavor.Name, VCPUs: flavor.VCPUs, MemoryMiB: flavor.MemoryMiB,
		Properties: c.from.ImageProperties, Ports: []api.ImportPort{}, Notes: append([]string{}, c.notes...)}
	for _, d := range c.spec.Devices {
		plan.Volumes = append(plan.Volumes, api.ImportVolume{Name: d.VolumeName, SizeGiB: d.Size, Type: d.VolumeType,
			Bus: d.Bus})
	}
	for i, request := range c.spec.Networks {
		port := api.ImportPort{NetworkID: request.NetworkID, MAC: c.from.Ports[i].MAC, Addresses: []string{}}
		if n := networks.GetNetwork(c.rd, structs.NetworkID(request.NetworkID)); n != nil {
			port.Network = n.Name
		}
		for _, ip := range request.Addresses {
			port.Addresses = append(port.Addresses, ip.Address.String())
		}
		plan.Ports = append(plan.Ports, port)
	}
	return plan
}

// takesVariables reports whether an import may set the UEFI variables. They have the keys and the switch of secure
// boot, which a flavor may require.
func takesVariables(flavor *instances.Flavor, properties map[string]string) bool {
	return strings.EqualFold(properties["hw_firmware_type"], "uefi") &&
		!strings.EqualFold(flavor.ExtraSpecs["os:secure_boot"], "required")
}

// continueImport opens the disks of an import, unless they are open or the instance is not ready for it.
func (s *Service) continueImport(ctx context.Context, caller policy.Caller, rd state.Reader,
	id structs.InstanceID) (*api.Import, error) {
	ins, err := findInstance(rd, caller, RuleImport, id)
	if err != nil {
		return nil, err
	}
	if ins.FromBackup(rd) {
		return nil, conflict("the cluster's state was restored, and import %s may have finished and been used since: "+
			"delete that instance, or have an administrator reset its state to keep its disks", id)
	}
	busy := ins.OperationID != ""
	if !busy && ins.VM != instances.VMError {
		// With IfIndex nothing begins if the import has finished meanwhile, or another request was faster.
		begun, err := commands.OperationCreate.Propose(ctx, s.core, &instances.OperationCreateRequest{Now: s.now(),
			Operation: newOperation(caller, id, instances.OpImportDisks), Admin: caller.IsAdmin(),
			IfIndex: ins.ModifyIndex})
		if err != nil {
			return nil, err
		}
		busy = begun == ""
	}
	view, err := s.Import(ctx, caller, id, "")
	if err == nil {
		view.Busy = busy
	}
	return view, err
}

// findImport returns the instance of an import, and its newest operation that has opened the disks, or nil.
func (s *Service) findImport(ctx context.Context, caller policy.Caller,
	id structs.InstanceID) (state.Reader, *instances.Instance, *instances.Operation, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	ins, err := findInstance(rd, caller, RuleImport, id)
	if err != nil {
		return nil, nil, nil, err
	}
	if op := instances.GetOperation(rd, ins.OperationID); op != nil && op.Kind == instances.OpImportDisks {
		return rd, ins, op, nil
	}
	for op := range instances.OperationsOfInstance(rd, id) {
		if op.Kind == instances.OpImportDisks {
			return rd, ins, op, nil
		}
	}
	if !ins.Importing() {
		return nil, nil, nil, structs.Errorf(structs.KindNotFound, "instance %s has no import", id)
	}
	return rd, ins, nil, nil
}

// Import returns an import. session, if it is the import's, keeps the disks open.
func (s *Service) Import(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	session string) (*api.Import, error) {
	rd, ins, op, err := s.findImport(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	view := &api.Import{ID: string(id), Name: ins.Name, TakesUEFIVariables: takesVariables(&ins.Flavor, ins.ImageProps)}
	switch {
	case !ins.Importing():
		view.Status = "finished"
	case op != nil && op.ID == ins.OperationID:
		view.Status, view.Session = "opening", s.showSession(ctx, caller, op, session).Session
		if view.Session != "" {
			view.Status = "open"
		}
	case ins.OperationID != "":
		view.Status = "building"
	case ins.VM == instances.VMError:
		view.Status, view.Error = "failed", cmp.Or(ins.Fault, &instances.Fault{}).Public
	default:
		view.Status = "paused"
		if op != nil {
			view.Error = causeOf(caller, op)
		}
	}
	view.ExpiresAt.Time = importExpiry(rd, ins)
	return view, nil
}

// ServeImport lists or writes the chunks of an import, or closes it.
func (s *Service) ServeImport(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	req backups.SessionRequest) (*backups.SessionReply, error) {
	_, ins, op, err := s.findImport(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	if req.Verb == backups.VerbFinish && len(req.Data) > 0 {
		if !takesVariables(&ins.Flavor, ins.ImageProps) {
			return nil, invalid("the instance takes no UEFI variables: it has a BIOS, or its flavor requires secure " +
				"boot")
		}
		if err := checkVariables(req.Data); err != nil {
			return nil, err
		}
	}
	return s.askHost(ctx, caller, op, req)
}

// importExpiry returns when an instance is deleted as an idle import, or the zero time. One of a restored state
// stays, because its import may have finished in the history that was lost.
func importExpiry(rd state.Reader, ins *instances.Instance) time.Time {
	off := ins.Power != instances.PowerRunning && (ins.VM == instances.VMStopped || ins.VM == instances.VMError)
	protected := ins.Locked || ins.Lifecycle.Has(instances.NoDelete)
	if !ins.Importing() || !off || ins.OperationID != "" || protected || ins.FromBackup(rd) {
		return time.Time{}
	}
	return ins.UpdatedAt.Time().Add(importLifetime).UTC()
}

// KeepImports is the leader's duty that deletes idle imports.
func KeepImports(ctx context.Context, l duty.Lead) {
	duty.Loop{Every: time.Hour}.Run(ctx, func(*duty.Round) error {
		now, ok := l.WallClock().Trusted()
		if !ok {
			return nil
		}
		return DeleteIdleImports(ctx, l, l.Stale(), now)
	})
}

// DeleteIdleImports deletes the instances of the imports that have expired, and with them their volumes.
func DeleteIdleImports(ctx context.Context, p fsm.Proposer, rd state.Reader, now time.Time) (failures error) {
	for ins := range instances.AllInstances(rd) {
		expiry := importExpiry(rd, ins)
		if expiry.IsZero() || now.Before(expiry) {
			continue
		}
		op := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: ins.ID,
			Kind: instances.OpDelete, ProjectID: ins.ProjectID}
		op.Args.Reason = "its import was idle for seven days"
		_, err := commands.OperationCreate.Propose(ctx, p, &instances.OperationCreateRequest{Operation: op,
			IfIndex: ins.ModifyIndex, Now: structs.TimeOf(now)})
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("delete the idle import %s: %w", ins.ID, err))
		}
	}
	return failures
}
