package runner

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// A host notes the processors, pages and devices of each guest in a file, because drivers do not report
// them and a restored state may not know the guest. Without a note, the hardware counts as unknown.

// SetTopology says whether the host has hardware to assign. Only then does the runner write notes.
func (r *Runner) SetTopology(has bool) { r.hasTopology.Store(has) }

func (r *Runner) notesHardware() bool { return r.cfg.HardwareNotes != "" && r.hasTopology.Load() }

// noteHardware writes the note before a step that gives a guest its hardware.
func (j *job) noteHardware(step instances.StepName) error {
	var flavor *instances.Flavor
	switch m := j.work.Migration; {
	case !j.r.notesHardware():
		return nil
	case step == instances.StepSpawn || step == instances.StepRebuild:
		flavor = &j.work.Instance.Flavor
	case m != nil && (step == instances.StepImport || step == instances.StepPrepare):
		flavor = &m.NewFlavor
	case m != nil && step == instances.StepDiscard && j.sameHost():
		flavor = &m.OldFlavor
	default:
		return nil
	}
	text, err := json.Marshal(j.work.Hardware.For(flavor))
	if err != nil {
		return err
	}
	dir := j.r.cfg.HardwareNotes
	return errors.Join(os.MkdirAll(dir, 0o700),
		atomicfile.Write(filepath.Join(dir, string(j.work.Instance.ID)), text, 0o600))
}

// AddHardware sets the hardware of those of the host's guests that have a note, and removes the old notes
// of all others.
func (r *Runner) AddHardware(guests []instances.Guest) {
	if !r.notesHardware() {
		return
	}
	byID := map[string]*instances.Guest{}
	for i := range guests {
		byID[string(guests[i].InstanceID)] = &guests[i]
	}
	notes, _ := os.ReadDir(r.cfg.HardwareNotes) // a note that cannot be read counts as none
	for _, note := range notes {
		path := filepath.Join(r.cfg.HardwareNotes, note.Name())
		if g := byID[note.Name()]; g != nil {
			a := &hardware.Assignment{}
			if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, a) == nil && fits(a, g) {
				g.Hardware = a
			}
		} else if info, err := note.Info(); err == nil && time.Since(info.ModTime()) > scratchAge {
			_ = os.Remove(path) // the guest of a newer note may be on its way
		}
	}
}

// fits reports whether a note can be that of a guest. It is not if a resize has failed after the note.
func fits(a *hardware.Assignment, g *instances.Guest) bool {
	var cpus int64
	for _, c := range a.Cells {
		cpus += int64(len(c.CPUs))
	}
	return cpus == 0 || g.VCPUs == 0 || cpus == g.VCPUs
}
