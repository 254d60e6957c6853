package client

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// origins keeps an instances.GuestOrigin for each guest, in a file that is named after its instance.
// The files are not synced, because builds wait for them and an operator can do without one.
type origins struct {
	dir string // "" keeps nothing
}

// originGrace keeps the origin of a guest whose work arrived after the guests were listed.
const originGrace = 10 * time.Minute

func (o origins) path(id structs.InstanceID) string {
	return filepath.Join(o.dir, filepath.Base(string(id)))
}

func (o origins) write(w instances.Work) error {
	ins := w.Instance
	origin := &instances.GuestOrigin{Name: ins.Name, ProjectID: ins.ProjectID, UserID: ins.UserID,
		FlavorID: ins.Flavor.ID, Flavor: ins.Flavor.Name}
	for _, i := range w.Interfaces {
		origin.Ports = append(origin.Ports, instances.GuestPort{ID: i.PortID, MAC: i.MAC})
	}
	data, err := structs.Encode(origin)
	if old, _ := os.ReadFile(o.path(ins.ID)); err != nil || bytes.Equal(old, data) {
		return err
	}
	return errors.Join(os.MkdirAll(o.dir, 0o700), os.WriteFile(o.path(ins.ID), data, 0o600))
}

// read returns nil for a missing or damaged file.
func (o origins) read(id structs.InstanceID) *instances.GuestOrigin {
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
func (o origins) prune(guests []instances.Guest) {
	files, _ := os.ReadDir(o.dir) // it is missing before the first guest
	has := map[string]bool{}
	for _, g := range guests {
		has[string(g.InstanceID)] = true
	}
	for _, f := range files {
		if has[f.Name()] {
			continue
		}
		if info, err := f.Info(); err == nil && time.Since(info.ModTime()) > originGrace {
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

// orphanOrigin returns the origin of a guest that the cluster has called an orphan, and otherwise nil.
func (h *Host) orphanOrigin(id structs.InstanceID) *instances.GuestOrigin {
	if _, orphan := h.orphans.Load(id); !orphan {
		return nil
	}
	return h.origins.read(id)
}
