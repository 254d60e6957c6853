package cinder_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

func TestSMBVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.boot()
	w.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, w.instance(id).HostID).Copy()
		h.Attributes = map[string]string{volumes.AttributeOSType: "win32", volumes.AttributePlatform: "AMD64"}
		instances.PutHost(tx, h)
	})
	for want, info := range map[volumes.SMBInfo]map[string]any{
		{Share: `\\files\v`, File: "a.vhdx", Format: "vhdx", User: "anna", Password: "one two=3"}: {
			"export": "//files/v", "name": "a.vhdx", "format": "vhdx", "options": "-o username=anna,password=one two=3"},
		{Share: `\\files\v`, File: "b", Format: "vhd", User: `lab\bob`, Password: "x"}: {
			"export": `\\files\v\`, "name": "b", "format": "vpc", "options": "-o user=bob,domain=lab -o pass=x"},
		{Share: `\\files\v`, File: "c.VHDX", Format: "vhdx"}: {"export": "//files/v", "name": "c.VHDX", "options": nil},
	} {
		volume := w.server.Add(cindertest.Volume{Project: "p1", Protocol: "smbfs", Info: info})
		w.must(w.attach(id, volume))
		require.Equal(t, &want, w.info.SMB)
		w.server.Change(volume, func(v *cindertest.Volume) {
			require.Equal(t, "win32 AMD64", v.Connector.OSType+" "+v.Connector.Platform)
		})
	}
}
