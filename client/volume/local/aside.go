package local

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// setAside keeps a copy from before the generation at which its volume was restored from a backup. The copy gets an id
// that no volume has, so the cluster reports it as unknown data, and removes it only when an operator says so.
func (v *vol) setAside(renewed uint64) error {
	if renewed == 0 {
		return nil
	}
	v.state.writing.Lock()
	defer v.state.writing.Unlock()
	s := v.state.get()
	if s.Top == "" || s.Generation >= renewed {
		return nil
	}
	aside := fmt.Sprintf("%s-old-%d", v.dir, s.Generation)
	if err := atomicfile.Rename(v.dir, aside); err != nil {
		return volume.Classify(err)
	}
	v.state.value.Store(nil)
	v.log.Warn("keeping the data that the volume had before its restore from a backup", "dir", aside)
	return nil
}
