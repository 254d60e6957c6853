package local

import (
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// setAside keeps a copy from before the generation at which its volume was restored from a backup. The copy gets an id
// that no volume has, so the host reports it as unknown. The cluster then makes a kept volume of it.
func (v *vol) setAside(renewed uint64) error {
	// Check without the lock first. A write to a slow disk can hold it for long, and Follow must not block.
	if s := v.state.get(); !s.predates(renewed) {
		return nil
	}
	v.state.writing.Lock()
	defer v.state.writing.Unlock()
	s := v.state.get()
	if !s.predates(renewed) {
		return nil
	}
	id, err := volumes.AsideID(v.id, v.host, s.Generation)
	if err != nil {
		return err
	}
	aside := filepath.Join(v.store.cfg.Dir, string(id))
	if err := atomicfile.Rename(v.dir, aside); err != nil {
		return volume.Classify(err)
	}
	v.state.value.Store(nil)
	v.log.Warn("keeping the data that the volume had before its restore from a backup", "dir", aside)
	return nil
}

// predates reports whether the copy is complete and older than a generation.
func (s *state) predates(generation uint64) bool { return s.Top != "" && s.Generation < generation }
