package hyperv

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// recordFile is the name of a guest's record in its folder.
const recordFile = "guest.json"

// record is the definition of a guest, and how far the last methods have come. Later releases read it,
// so fields are only added. It has no secrets.
type record struct {
	Generation uint64             `json:"generation"` // of the placement
	Name       string             `json:"name"`       // the user's
	Hardware   hardware           `json:"hardware"`
	Drives     []drive            `json:"drives"`
	Interfaces []driver.Interface `json:"interfaces"`
	Rescue     *rescue            `json:"rescue,omitempty"`

	// Operation is the Create, Rebuild, Resize or ImportDisks that has shaped the guest. Unfinished is set
	// until that has ended.
	Operation  string `json:"operation"`
	Unfinished bool   `json:"unfinished,omitempty"`
	// Starter is the last call that has found the guest off and was about to start it. Its repetition does
	// not stop the guest again.
	Starter string `json:"starter,omitempty"`
	// Started is when the driver has last started the guest. It is zero once the driver cuts the power.
	Started time.Time `json:"started,omitzero"`
	// Checkpoint is set while a checkpoint of a snapshot may exist.
	Checkpoint bool `json:"checkpoint,omitempty"`
	// CheckpointJob is the job that makes it, until CheckpointID is known.
	CheckpointJob wmi.Path `json:"checkpoint_job,omitempty"`
	// CheckpointID is the InstanceID of its settings.
	CheckpointID string `json:"checkpoint_id,omitempty"`
	// Moving is set while the guest may be on the other host of a live migration.
	Moving bool `json:"moving,omitempty"`
}

// clone returns a record whose lists can be changed without changing r.
func (r *record) clone() *record {
	c := *r
	c.Drives, c.Interfaces = slices.Clone(r.Drives), slices.Clone(r.Interfaces)
	return &c
}

// readRecord returns the record of an instance, or nil if it has none.
func (h *host) readRecord(id string) (*record, error) {
	path := filepath.Join(h.folder(id), recordFile)
	h.records.RLock()
	raw, err := os.ReadFile(path)
	h.records.RUnlock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	r := &record{}
	if err == nil {
		err = json.Unmarshal(raw, r)
	}
	if err != nil {
		return nil, driver.Errorf(driver.KindInternal, "read %s: %v", path, err)
	}
	return r, nil
}

// readRecords returns the records of all folders by instance id, also of those without a virtual machine.
func (h *host) readRecords() (map[string]*record, error) {
	entries, err := os.ReadDir(h.cfg.InstancesDir)
	all := map[string]*record{}
	for i := 0; i < len(entries) && err == nil; i++ {
		var r *record
		if entries[i].IsDir() {
			r, err = h.readRecord(entries[i].Name())
		}
		if r != nil {
			all[entries[i].Name()] = r
		}
	}
	return all, err
}

// save makes r the guest's record.
func (g *guest) save(r *record) error {
	raw, err := json.Marshal(r)
	if err != nil {
		return err
	}
	path := g.file(recordFile)
	if err := writeFile(draftOf(path), bytes.NewReader(raw)); err != nil {
		return err
	}
	g.records.Lock()
	defer g.records.Unlock()
	if err := g.machine.Rename(draftOf(path), path); err != nil {
		return fileError(err)
	}
	g.record = r
	return nil
}

// update changes the guest's record.
func (g *guest) update(change func(*record)) error {
	r := g.record.clone()
	change(r)
	return g.save(r)
}
