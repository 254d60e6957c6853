package client

import (
	"cmp"
	"errors"
	"reflect"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/notes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// origins keeps an instances.GuestOrigin for each guest, in a note that is named after its instance.
// A guest without one is an orphan of unknown origin.
type origins struct{ notes *notes.Folder }

// originGrace keeps the origin of a guest whose work arrived after the guests were listed.
const originGrace = 10 * time.Minute

// arrivalSuffix marks the note with the instances.Arrival of a guest.
const arrivalSuffix = ".arrival"

// arrivalGrace is longer than a live migration may take.
const arrivalGrace = 2 * time.Hour

// write records the instance of a piece of work. It keeps a slot that Contradicts the work's.
func (o *origins) write(w instances.Work) (err error) {
	ins := w.Instance
	origin := &instances.GuestOrigin{Name: ins.Name, ProjectID: ins.ProjectID, UserID: ins.UserID,
		FlavorID: ins.Flavor.ID, Flavor: ins.Flavor.Name, Slot: w.Slot}
	for _, i := range w.Interfaces {
		origin.Ports = append(origin.Ports, instances.GuestPort{ID: i.PortID, MAC: i.MAC, FixedIPs: i.FixedIPs})
	}
	for _, v := range w.Volumes {
		origin.Volumes = append(origin.Volumes, v.VolumeID)
	}
	op, old := cmp.Or(w.Operation, &instances.Operation{}), o.read(ins.ID)
	newGuest := op.Kind == instances.OpRebuild || (op.DestID != "" && op.DestID == op.HostID)
	if old != nil && !newGuest && old.Slot.Contradicts(w.Slot) {
		origin.Slot = old.Slot
	}
	if !reflect.DeepEqual(old, origin) {
		err = o.save(string(ins.ID), origin)
	}
	switch {
	case w.Operation == nil || op.Kind == instances.OpBuild:
	case op.Kind == instances.OpLiveMigrate && op.Step == instances.StepPrepare:
		guest := instances.Guest{InstanceID: ins.ID, Generation: op.Generation, Origin: origin}
		arrival := &instances.Arrival{Guest: guest, Index: op.CreateIndex}
		err = errors.Join(err, o.save(string(ins.ID)+arrivalSuffix, arrival))
	default:
		o.endArrival(ins.ID)
	}
	return err
}

func (o *origins) save(name string, record any) error {
	data, err := structs.Encode(record)
	if err != nil {
		return err
	}
	return o.notes.Add(name, data)
}

// arrivals returns the guests that live migrations may yet bring.
func (o *origins) arrivals() (all []instances.Arrival) {
	for _, name := range o.notes.Names() {
		var a instances.Arrival
		if strings.HasSuffix(name, arrivalSuffix) && structs.Decode(o.notes.Read(name), &a) == nil {
			all = append(all, a)
		}
	}
	return all
}

// endArrival records that a guest has arrived, or never will.
func (o *origins) endArrival(id structs.InstanceID) {
	o.notes.Remove(string(id) + arrivalSuffix)
}

// read returns nil for a missing or damaged note.
func (o *origins) read(id structs.InstanceID) *instances.GuestOrigin {
	data := o.notes.Read(string(id))
	if data == nil {
		return nil
	}
	origin := new(instances.GuestOrigin)
	if structs.Decode(data, origin) != nil {
		return nil
	}
	return origin
}

// prune removes the origins of guests that the host does not have.
func (o *origins) prune(guests []instances.Guest) {
	has := map[string]bool{}
	for _, g := range guests {
		has[string(g.InstanceID)] = true
	}
	for _, a := range o.arrivals() {
		has[string(a.Guest.InstanceID)] = true
	}
	o.notes.Prune(has, func(name string) time.Duration {
		if strings.HasSuffix(name, arrivalSuffix) {
			return arrivalGrace
		}
		return originGrace
	})
}

// keepOrigin records the instance of a piece of work.
func (h *Host) keepOrigin(w instances.Work) {
	if h.cfg.GuestDir == "" || w.Instance == nil {
		return
	}
	if err := h.origins.write(w); err != nil {
		h.c.logger.Warn("cannot record the name and owner of a guest", "host", h.cfg.Name, "instance_id", w.Instance.ID,
			"error", err)
	}
}

// reportedOrigin returns the origin of a guest that the cluster has called an orphan, and otherwise nil. Except
// in routine reports it also returns that of a job's guest, which a restored state needs at once.
func (h *Host) reportedOrigin(id structs.InstanceID, routine bool) *instances.GuestOrigin {
	_, orphan := h.orphans.Load(id)
	if routine && !orphan {
		return nil
	}
	if origin := h.origins.read(id); origin != nil && (orphan || origin.Slot != nil) {
		return origin
	}
	return nil
}
