package volumes_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestHostsAreConcernedOnlyByWhatTheySee(t *testing.T) {
	t.Parallel()
	old := &volumes.Volume{Status: volumes.Attaching,
		Layout: volumes.Layout{ID: "v", Engine: "a", Copies: []volumes.Copy{{HostID: "a"}}}}
	concerned := func(change func(*volumes.Volume)) []structs.HostID {
		now := old.Copy()
		change(now)
		_, hosts := volumes.Concerned(state.Change{Before: old, After: now})
		return hosts
	}
	require.Empty(t, concerned(func(v *volumes.Volume) { v.Status = volumes.InUse }))
	for name, change := range map[string]func(*volumes.Volume){
		"copy":      func(v *volumes.Volume) { v.Copies[0].Stale = true },
		"guest":     func(v *volumes.Volume) { v.Hosts = []structs.HostID{"b"} },
		"job":       func(v *volumes.Volume) { v.Jobs = []volumes.Job{{}} },
		"ended job": func(v *volumes.Volume) { v.LastJob++ },
		"no data":   func(v *volumes.Volume) { v.NoData = true },
		"doubt":     func(v *volumes.Volume) { v.Doubt = &volumes.Doubt{} },
	} {
		require.Contains(t, concerned(change), structs.HostID("a"), name)
	}
}
