package client

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// origins keeps an instances.GuestOrigin for each guest, in a file that is named after its instance.
// A new file is not synced, because builds wait for it. A guest without one is an orphan of unknown origin.
type origins struct {
	dir string // "" keeps nothing
	// unused has the time since which prune has found no guest for a file. The clock of files may jump.
	unused map[string]time.Time
}

// originGrace keeps the origin of a guest whose work arrived after the guests were listed.
const originGrace = 10 * time.Minute

func (o *origins) path(id structs.InstanceID) string {
	return filepath.Join(o.dir, filepath.Base(string(id)))
}

// arrivalSuffix marks the file with the instances.Arrival of a guest.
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
		err = o.save(o.path(ins.ID), origin)
	}
	switch {
	case w.Operation == nil || op.Kind == instances.OpBuild:
	case op.Kind == instances.OpLiveMigrate && op.Step == instances.StepPrepare:
		guest := instances.Guest{InstanceID: ins.ID, Generation: op.Generation, Origin: origin}
		arrival := &instances.Arrival{Guest: guest, Index: op.CreateIndex}
		err = errors.Join(err, o.save(o.path(ins.ID)+arrivalSuffix, arrival))
	default:
		o.endArrival(ins.ID)
	}
	return err
}

func (o *origins) save(path string, record any) error {
	data, err := structs.Encode(record)
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); err == nil {
		return atomicfile.Write(path, data, 0o600)
	}
	// A first record is not synced, because all work of the host would wait for the disk at each create.
	return errors.Join(os.MkdirAll(o.dir, 0o700), os.WriteFile(path, data, 0o600))
}

// arrivals returns the guests that live migrations may yet bring.
func (o *origins) arrivals() (all []instances.Arrival) {
	files, _ := os.ReadDir(o.dir) // it is missing before the first guest
	for _, f := range files {
		if !strings.HasSuffix(f.Name(), arrivalSuffix) {
			continue
		}
		var a instances.Arrival
		data, err := os.ReadFile(filepath.Join(o.dir, f.Name()))
		if err == nil && structs.Decode(data, &a) == nil {
			all = append(all, a)
		}
	}
	return all
}

// endArrival records that a guest has arrived, or never will.
func (o *origins) endArrival(id structs.InstanceID) {
	if o.dir != "" {
		_ = os.Remove(o.path(id) + arrivalSuffix) // prune removes what is left
	}
}

// read returns nil for a missing or damaged file.
func (o *origins) read(id structs.InstanceID) *instances.GuestOrigin {
	if o.dir == "" {
		return nil
	}
	origin := new(instances.GuestOrigin)
	if data, err := os.ReadFile(o.path(id)); err != nil || structs.Decode(data, origin) != nil {
		return nil
	}
	return origin
}

// prune removes the origins of guests that the host does not have.
func (o *origins) prune(guests []instances.Guest) {
	files, _ := os.ReadDir(o.dir) // it is missing before the first guest
	has := map[string]bool{}
	for _, g := range guests {
		has[string(g.InstanceID)] = true
	}
	for _, a := range o.arrivals() {
		has[string(a.Guest.InstanceID)] = true
	}
	before := o.unused
	o.unused = map[string]time.Time{}
	for _, f := range files {
		if has[f.Name()] {
			continue
		}
		grace := originGrace
		if strings.HasSuffix(f.Name(), arrivalSuffix) {
			grace = arrivalGrace
		}
		o.unused[f.Name()] = cmp.Or(before[f.Name()], time.Now())
		if time.Since(o.unused[f.Name()]) > grace {
			_ = os.Remove(filepath.Join(o.dir, f.Name())) // the next reconciliation tries again
		}
	}
}

// keepOrigin records the instance of a piece of work.
func (h *Host) keepOrigin(w instances.Work) {
	if h.origins.dir == "" || w.Instance == nil {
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
