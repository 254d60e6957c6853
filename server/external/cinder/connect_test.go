package cinder_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

func TestNFSVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.boot()
	attach := func(info map[string]any) *volumes.NFSInfo {
		w.must(w.attach(id, w.server.Add(cindertest.Volume{Project: "p1", Protocol: "nfs", Info: info})))
		if w.info == nil {
			return nil
		}
		return w.info.NFS
	}
	good := map[string]any{"export": "files:/srv/v/", "name": "volume-a", "options": nil}
	require.Equal(t, &volumes.NFSInfo{Server: "files", Path: "/srv/v/volume-a", Format: "raw"}, attach(good))
	require.Equal(t, &volumes.NFSInfo{Server: "2001:db8::1", Path: "/volume-b", Format: "qcow2"},
		attach(map[string]any{"export": "[2001:db8::1]:/", "name": "volume-b", "format": "qcow2"}))
	require.Nil(t, attach(map[string]any{"export": "files:/v", "name": "volume-c.snapshot", "format": "qcow2"}))
	require.Nil(t, attach(map[string]any{"export": "files:/v", "name": "../volume-d"}))
	require.Nil(t, attach(map[string]any{"export": "files", "name": "volume-e"}))
	w.oldHosts = true
	require.Nil(t, attach(good))
}

func TestMultipathVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.boot()
	w.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, w.instance(id).HostID).Copy()
		h.Attributes = map[string]string{volumes.AttributeMultipath: "true"}
		instances.PutHost(tx, h)
	})
	info := map[string]any{"target_portals": []string{"a:3260,1", "b:3260"}, "target_iqns": []string{"x", "y"},
		"target_luns": []any{1, "2"}}
	for _, portal := range []string{"a:3260", ""} {
		info["target_portal"] = portal
		volume := w.server.Add(cindertest.Volume{Project: "p1", Info: info})
		w.must(w.attach(id, volume))
		require.Equal(t, []volumes.ISCSIPath{{Portal: "a:3260", IQN: "x", LUN: 1},
			{Portal: "b:3260", IQN: "y", LUN: 2}}, w.info.ISCSI.Paths)
		require.NotEmpty(t, w.info.ISCSI.Portal)
		w.server.Change(volume, func(v *cindertest.Volume) { require.True(t, v.Connector.Multipath) })
	}
	info["target_luns"] = []any{1}
	w.must(w.attach(id, w.server.Add(cindertest.Volume{Project: "p1", Info: info})))
	require.Nil(t, w.info)

	info["target_portal"], info["target_iqn"], info["target_lun"] = "c:3260", "z", 7
	w.must(w.attach(id, w.server.Add(cindertest.Volume{Project: "p1", Info: info})))
	require.Equal(t, "c:3260", w.info.ISCSI.Portal)
	require.Empty(t, w.info.ISCSI.Paths, "the lists are unequal")
	delete(info, "target_luns")
	w.must(w.attach(id, w.server.Add(cindertest.Volume{Project: "p1", Info: info})))
	require.Equal(t, []volumes.ISCSIPath{{Portal: "a:3260", IQN: "x", LUN: 7}, {Portal: "b:3260", IQN: "y", LUN: 7}},
		w.info.ISCSI.Paths)
}
