// Package volumestest acts as the hosts of volumes, for tests of the state and of the APIs.
package volumestest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Names of the stores that AddStore gives a host.
const (
	StoreName  = "local"
	SharedName = "ceph"
)

// Hosts reports for all registered hosts.
type Hosts struct {
	Proposer fsm.Proposer
	State    func() state.Reader
	Copies   int // that the stores give a volume; 0 is 1
	// Shared is the id of the storage of a second store; "" for none.
	Shared string
}

// AddHost registers a host with a store. Its id is its name.
func (h Hosts) AddHost(name, zone string) error {
	_, err := commands.HostRegister.Propose(context.Background(), h.Proposer, &instances.HostRegisterRequest{
		Host: instances.Host{ID: structs.HostID(name), Name: name, Zone: zone, Session: "session", DriverHealthy: true,
			Total: instances.Resources{VCPUs: 64, MemoryMiB: 1 << 17, DiskGiB: 1000}}, Now: now()})
	if err != nil {
		return err
	}
	return h.AddStore(structs.HostID(name))
}

// AddStore gives a registered host a store of 1000 GiB.
func (h Hosts) AddStore(host structs.HostID) error {
	stores := []volumes.StoreFacts{{Name: StoreName, Copies: h.Copies,
		StoreInfo: volumes.StoreInfo{Kind: "fake", TotalGiB: 1000, FreeGiB: 1000, Replicates: true}}}
	if h.Shared != "" {
		stores = append(stores, volumes.StoreFacts{Name: SharedName,
			StoreInfo: volumes.StoreInfo{Kind: "ceph", TotalGiB: 1000, FreeGiB: 1000, Shared: h.Shared}})
	}
	return h.Report(host, &volumes.ReportRequest{Stores: &stores})
}

// Finish ends all jobs with success, removes all remnants and rebuilds all stale copies, as far as
// their hosts are up.
func (h Hosts) Finish() error {
	for worked := true; worked; {
		worked = false
		for _, s := range slices.Collect(volumes.Stores(h.State())) {
			for _, id := range volumes.Assigned(h.State(), s.HostID) {
				did, err := h.work(s, inStore(volumes.AssignmentOf(h.State(), s.HostID, id), s.Name))
				if err != nil {
					return err
				}
				worked = worked || did
			}
		}
	}
	return nil
}

// inStore returns the assignment for a store among a and its others, or nil.
func inStore(a *volumes.Assignment, store string) *volumes.Assignment {
	if a == nil || a.Store == store {
		return a
	}
	if i := slices.IndexFunc(a.Others, func(o *volumes.Assignment) bool { return o.Store == store }); i >= 0 {
		return a.Others[i]
	}
	return nil
}

// work does the next thing that an assignment asks for, and reports whether there was one.
func (h Hosts) work(s *volumes.Store, a *volumes.Assignment) (bool, error) {
	switch {
	case s.DownAt != 0 || a == nil:
		return false, nil
	case a.Remove:
		return true, h.Report(s.HostID, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: a.ID,
			Generation: a.Generation, Store: a.Store}}})
	case a.Hold != nil || a.Job != nil && a.Job.Phase != "" && a.Job.Phase != volumes.PhaseFinish:
		j := cmp.Or(a.Hold, a.Job)
		if slices.Contains(j.Reported, s.HostID) {
			return false, nil
		}
		return true, h.Report(s.HostID, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: a.ID,
			Job: j.Number, Phase: j.Phase}}})
	case a.Job != nil:
		return true, h.EndJob(a.ID, nil)
	}
	for _, c := range a.Copies {
		if c.Stale && a.Engine == s.HostID && volumes.GetStore(h.State(), c.HostID, a.Store).DownAt == 0 {
			change := volumes.CopyChange{VolumeID: a.ID, Generation: a.Generation, Rebuilt: c.HostID}
			_, err := volumes.CopiesChange.Propose(context.Background(), h.Proposer,
				&volumes.CopyChangeRequest{HostID: s.HostID, Change: change, Now: now()})
			return true, err
		}
	}
	return false, nil
}

// EndJob ends the first job of a volume, or that of its move. failure is nil for a success.
func (h Hosts) EndJob(id structs.VolumeID, failure *structs.Error) error {
	v := volumes.GetVolume(h.State(), id)
	if m := v.Move; m != nil {
		host := m.HostID
		if m.Job.Kind == volumes.JobCreate {
			host = m.Target.Engine
		}
		return h.Report(host, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: id, Job: m.Job.Number,
			Error: failure}}})
	}
	j := v.Jobs[0]
	uploads := j.Kind == volumes.JobUpload || j.Kind == volumes.JobBackup
	if uploads && failure == nil && images.GetImage(h.State(), j.ImageID) != nil {
		if _, err := images.ImageFinish.Propose(context.Background(), h.Proposer, &images.ImageFinishRequest{
			ID: j.ImageID, DiskFormat: "qcow2", Size: 1, VirtualSize: v.SizeGiB << 30, SHA512: string(j.ImageID),
			Now: now()}); err != nil {
			return err
		}
	}
	return h.Report(v.Engine, &volumes.ReportRequest{Outcomes: []volumes.Outcome{{VolumeID: id, Job: j.Number,
		Error: failure}}})
}

// Report sends a report in the present session of a host.
func (h Hosts) Report(host structs.HostID, r *volumes.ReportRequest) error {
	r.HostID, r.Epoch, r.Now = host, instances.GetHost(h.State(), host).Epoch, now()
	_, err := commands.VolumeReport.Propose(context.Background(), h.Proposer, r)
	return err
}

func now() structs.Time { return structs.TimeOf(time.Now()) }
