package job

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	maxCalls = 64 // of services at a time, whose commands then share log entries

)

// errAwaited makes an action pause like one that has failed, until an external service has done its part.
var errAwaited error = structs.Errorf(structs.KindBusy, "an external service has yet to finish")

// act takes the actions of steps as the job's owner. It simulates creations first, and leaves out those that
// the cluster would refuse or that would end without a host. So slots that are blocked write nothing to the log.
func (s *Service) act(ctx context.Context, rd state.Reader, j *jobs.Job, steps []*step) {
	steps = slices.DeleteFunc(slices.Clone(steps), func(st *step) bool { return st.action <= vacate })
	if len(steps) == 0 {
		return
	}
	caller, refused := s.actAs(ctx, j)
	powerless := refused != nil || !caller.Can(RuleStop, caller.Own()) // the owner may have become a reader
	sim := whatif.New(rd, s.Compute.Time())
	var calls errgroup.Group
	calls.SetLimit(maxCalls)
	defer calls.Wait()                                // also after a panic, so that no call overlaps the next turn
	for part := range slices.Chunk(steps, maxCalls) { // one part is simulated while the last one is committed
		if refused == nil {
			s.place(ctx, caller, sim, slices.DeleteFunc(slices.Clone(part), func(st *step) bool {
				return st.action != create
			}))
		}
		for _, st := range part {
			caller := caller
			if powerless && s.needsNoOwner(st) {
				caller = formerOwner(j)
			} else {
				st.err = cmp.Or(refused, st.err)
			}
			if st.err == nil {
				calls.Go(func() error {
					st.err = duty.Guard(ctx, func() error { return s.call(ctx, caller, rd, st) })
					return nil
				})
			}
		}
	}
}

// needsNoOwner reports whether a step only removes what its job does not want, or starts a guest that the job has
// stopped. That must not wait for a user who is gone. External services take no request without a token.
func (s *Service) needsNoOwner(st *step) bool {
	switch st.action {
	case start: // of a guest that the job has stopped
		return st.slot.Task != jobs.NoTask
	case stop, remove:
		return st.slot.Run > 0 || st.slot.Task == jobs.TaskRetire
	case release:
		return s.Neutron == nil && s.Cinder == nil
	}
	return st.action == collect
}

// formerOwner returns the caller for the steps that need no owner.
func formerOwner(j *jobs.Job) policy.Caller {
	return policy.Caller{Authenticated: true, UserID: j.Owner.UserID, ProjectID: j.ProjectID,
		Roles: []string{"member", "reader"}, RequestID: "req-" + nomadlike.NewUUID()}
}

// ref returns the reference for the action of a step.
func (st *step) ref() (ref instances.SlotRef) {
	ref = st.slot.Ref()
	ref.Version = st.version
	return ref
}

// group returns the group that a step creates an instance of.
func (st *step) group(rd state.Reader) *jobs.Group {
	return jobs.GetVersion(rd, st.slot.Key, st.version).Group(st.slot.Group)
}

// replacesForResize reports whether the instance of a slot is replaced only because it cannot get its new flavor.
func replacesForResize(rd state.Reader, slot *jobs.Slot) bool {
	ins := instances.GetInstance(rd, slot.InstanceID)
	return slot.Task == jobs.TaskReplace && ins != nil &&
		compare(rd, jobs.Get(rd, slot.Key), slot, ins, slot.Spec(rd)).class() == jobs.Resize
}

func (s *Service) call(ctx context.Context, caller policy.Caller, rd state.Reader, st *step) (err error) {
	ref := st.ref()
	ref.ForResize = st.action == remove && replacesForResize(rd, st.slot)
	ctx = compute.InSlot(ctx, ref)
	switch id := st.slot.InstanceID; st.action {
	case create:
		return s.create(ctx, caller, rd, st)
	case release:
		return s.release(ctx, caller, rd, st.slot)
	case adjust:
		return s.adjust(ctx, caller, rd, st.slot, st.change)
	case collect:
		return s.collect(ctx, rd, st)
	case start:
		err = s.Compute.Start(ctx, caller, id)
	case stop:
		err = s.Compute.Stop(ctx, caller, id)
	case reboot:
		works := st.slot.Health.Verdict != networks.Failing && instances.GetInstance(rd, id).VM == instances.VMActive
		err = s.Compute.Reboot(ctx, caller, id, !works)
	case confirmResize:
		err = s.Compute.ConfirmResize(ctx, caller, id)
	case revertResize:
		err = s.Compute.RevertResize(ctx, caller, id)
	case resize:
		err = s.Compute.Resize(ctx, caller, id, string(st.slot.Spec(rd).Template.FlavorID), "")
	case rebuild:
		err = s.rebuild(ctx, caller, st.slot.Spec(rd), st.slot)
	case remove:
		stopped := st.slot.Run > 0 && st.slot.End == "" && st.slot.Task == jobs.TaskRetire
		if stopped && st.slot.Spec(rd).Program != nil {
			_, st.logErr = s.keepLog(ctx, rd, st.slot)
		}
		err = s.Compute.ForceDelete(ctx, caller, id)
	}
	return withoutHosts(err)
}

func (s *Service) create(ctx context.Context, caller policy.Caller, rd state.Reader, st *step) error {
	spec := filling(rd, st.group(rd), st.slot)
	if s.Neutron != nil {
		next := *st.slot
		next.Version = st.version
		ports, err := s.inNeutron(caller, st.slot, next.KeepsFloatingIPs(rd)).provide(ctx, st.group(rd),
			!st.slot.IsExtra(jobs.Get(rd, st.slot.Key)))
		if err != nil {
			return err
		}
		for i, id := range ports {
			spec.Networks[i] = compute.NetworkRequest{PortID: id}
		}
	}
	_, err := s.Compute.Create(ctx, caller, spec)
	return err
}

// withoutHosts replaces the error of an operation if its text may name a host.
func withoutHosts(err error) error {
	if structs.IsKind(err, structs.KindConflict) && !structs.IsChanged(err) {
		return conflict("the state of its instance or host does not allow the next operation")
	}
	return err
}

func (s *Service) rebuild(ctx context.Context, caller policy.Caller, g *jobs.Group, slot *jobs.Slot) error {
	want, t := instanceOf(g, slot), &g.Template
	return s.Compute.Rebuild(ctx, caller, slot.InstanceID, compute.RebuildSpec{ImageID: string(t.ImageID),
		Reimage: true, Metadata: &want.Metadata, PublicKey: t.PublicKey,
		KeyName:  compute.Change[string]{Set: true, Value: t.KeyName},
		UserData: compute.Change[[]byte]{Set: true, Value: want.UserData}})
}

// adjust makes the changes in place. It begins at most one operation, and the next turn finds what is left.
func (s *Service) adjust(ctx context.Context, caller policy.Caller, rd state.Reader, slot *jobs.Slot,
	d *difference) error {
	var first error
	try := func(_ any, err error) { first = cmp.Or(first, err) }
	id, want := slot.InstanceID, instanceOf(slot.Spec(rd), slot)
	if d.has("metadata") {
		try(s.Compute.SetMetadata(ctx, caller, compute.RuleReplaceMetadata, id, want.Metadata, true))
	}
	if d.has("tags") {
		try(s.Compute.ReplaceTags(ctx, caller, id, want.Tags))
	}
	for port, change := range d.ports {
		try(s.Network.Ports.Update(ctx, caller, port, change))
	}
	for _, floating := range d.release {
		try(nil, s.Network.FloatingIPs.Delete(ctx, caller, floating, nil))
	}
	for port, from := range d.allocate { // a port cannot get two of one network
		f := networks.FloatingIP{Resource: networks.Resource{Description: slot.Mark()}, NetworkID: from, PortID: port,
			HomePortID: port}
		try(s.Network.FloatingIPs.Create(ctx, caller, []network.Creation[networks.FloatingIPSpec]{
			{Spec: networks.FloatingIPSpec{FloatingIP: f}, Given: network.Given{"port_id"}}}))
	}
	if s.Neutron != nil {
		ports := s.inNeutron(caller, slot, slot.KeepsFloatingIPs(rd))
		try(ports.provide(ctx, slot.Spec(rd), !slot.IsExtra(jobs.Get(rd, slot.Key))))
		try(nil, s.Neutron.Refresh(ctx, s.core, id))
	}
	for volumeID, size := range d.sizes {
		try(nil, s.extend(ctx, caller, rd, slot, volumeID, size))
	}
	var err error
	switch {
	case len(d.extraPorts) > 0:
		err = s.Compute.DetachInterface(ctx, caller, id, string(d.extraPorts[0]))
	case len(d.extraVolumes) > 0:
		err = s.Compute.DetachVolume(ctx, caller, id, string(d.extraVolumes[0]), false)
	case len(d.attach) > 0:
		_, err = s.Compute.AttachVolume(ctx, caller, id,
			compute.AttachmentSpec{VolumeID: string(d.attach[0].ID), Tag: d.attach[0].Name, Multiattach: true}, false)
	}
	return cmp.Or(first, withoutHosts(err))
}

func (s *Service) extend(ctx context.Context, caller policy.Caller, rd state.Reader, slot *jobs.Slot,
	id structs.VolumeID, sizeGiB int64) error {
	if s.Cinder == nil {
		return s.Volumes.Extend(ctx, caller, id, sizeGiB, true)
	}
	api := s.Cinder.As(caller.Token.Reveal())
	v, err := api.Volume(ctx, id)
	switch {
	case err != nil:
		return err
	case v.SizeGiB >= sizeGiB:
		err = s.Compute.Disks.VolumeChanged(ctx, volumes.DiskOf(rd, slot.InstanceID, id))
	case v.Status != volumes.Extending:
		err = api.ExtendVolume(ctx, id, sizeGiB)
	}
	return cmp.Or(err, errAwaited)
}

// release deletes the external ports of a slot, and its volumes if the job says so.
func (s *Service) release(ctx context.Context, caller policy.Caller, rd state.Reader, slot *jobs.Slot) error {
	if s.Neutron != nil {
		if _, err := s.inNeutron(caller, slot, false).provide(ctx, &jobs.Group{}, false); err != nil {
			return err
		}
	}
	for i := 0; jobs.Get(rd, slot.Key).DeletesVolumes() && i < len(slot.Volumes); i++ {
		err := s.Compute.Volumes.DeleteVolume(ctx, caller, string(slot.Volumes[i].ID))
		if err != nil && !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
	}
	return nil
}
