package runner

import (
	"encoding/json"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
)

// A host notes the processors, pages and devices of each guest, because drivers do not report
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
	assigned := j.work.Hardware.For(flavor)
	text, err := json.Marshal(assigned)
	if err != nil {
		return err
	}
	if assigned == nil { // most guests; nothing of theirs can be given away twice if the note is lost
		return j.r.hardware.Add(string(j.work.Instance.ID), text)
	}
	return j.r.hardware.Write(string(j.work.Instance.ID), text)
}

// AddHardware sets the hardware of those of the host's guests that have a note, and removes the old notes
// of all others.
func (r *Runner) AddHardware(guests []instances.Guest) {
	if !r.notesHardware() {
		return
	}
	has := map[string]bool{}
	for i := range guests {
		g, a := &guests[i], &hardware.Assignment{}
		has[string(g.InstanceID)] = true
		if json.Unmarshal(r.hardware.Read(string(g.InstanceID)), a) == nil && fits(a, g) {
			g.Hardware = a
		}
	}
	// The guest of a newer note may be on its way.
	r.hardware.Prune(has, func(string) time.Duration { return scratchAge })
}

// fits reports whether a note can be that of a guest. It is not if a resize has failed after the note.
func fits(a *hardware.Assignment, g *instances.Guest) bool {
	var cpus int64
	for _, c := range a.Cells {
		cpus += int64(len(c.CPUs))
	}
	return cpus == 0 || g.VCPUs == 0 || cpus == g.VCPUs
}
