package cinder_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

func TestNVMeVolumes(t *testing.T) {
	t.Parallel()
	const (
		namespace = "0a1b2c3d-0000-4000-8000-00000000000f"
		first     = `"nqn": "nqn.v", "target_portal": "192.0.2.1", "target_port": "4420", "transport_type": "tcp"`
		second    = `"target_nqn": "nqn.v", "portals": [["192.0.2.1", 4420, "tcp"]]`
	)
	w := newWorld(t)
	id := w.boot()
	var connector cindertest.Connector
	attach := func(keys string) *volumes.NVMeInfo {
		v := cindertest.Volume{Project: "p1", Protocol: "nvmeof"}
		require.NoError(t, json.Unmarshal([]byte("{"+keys+"}"), &v.Info))
		volume := w.server.Add(v)
		w.must(w.attach(id, volume))
		w.server.Change(volume, func(v *cindertest.Volume) {
			connector = v.Connector
			require.Equal(t, w.refusal != nil, v.Status == "available", "a refusal leaves no attachment")
		})
		if w.refusal != nil {
			return nil
		}
		return w.info.NVMe
	}
	attach(first + `, "ns_id": "10"`)
	require.ErrorContains(t, w.refusal, "is on NVMe over TCP, and the host has no NQN")

	w.core.Write(func(tx *state.Txn) {
		h := instances.GetHost(tx, w.instance(id).HostID).Copy()
		h.Attributes = map[string]string{volumes.AttributeNQN: "nqn.host", volumes.AttributeNVMeHostID: "id",
			volumes.AttributeNVMeMultipath: "true"}
		instances.PutHost(tx, h)
	})
	one := []string{"192.0.2.1:4420"}
	for keys, want := range map[string]volumes.NVMeInfo{
		first + `, "ns_id": "10"`:                  {Portals: one, NSID: 10},
		second + `, "ns_id": 10, "vol_uuid": null`: {Portals: one, NSID: 10},
		first + `, "ns_id": 1, "volume_nguid": "0A1B2C3D00004000800000000000000F", "host_nqn": "nqn.other"`: {
			Portals: one, NGUID: namespace, HostNQN: "nqn.other"},
		`"target_nqn": "nqn.v", "ns_id": 1, "volume_nguid": "x", "vol_uuid": "` + namespace + `", "portals": [
			["192.0.2.9", 4420, "RoCEv2"], ["[2001:DB8:0::1]", "4421", "TCP"], ["192.0.2.1", 4420, "tcp"]]`: {
			Portals: []string{"[2001:db8::1]:4421", one[0]}, UUID: namespace},
	} {
		want.NQN = "nqn.v"
		require.Equal(t, &want, attach(keys), "%s: %v", keys, w.refusal)
	}
	require.Equal(t, "nqn.host", connector.NQN)
	require.Equal(t, "id", connector.NVMeHostID)
	require.True(t, connector.NVMeMultipath)

	for keys, want := range map[string]string{
		first:                   "no valid identifier",
		second + `, "ns_id": 0`: "no valid identifier",
		second + `, "ns_id": 1, "vol_uuid": "damaged"`:                           "no valid identifier",
		first + `, "ns_id": 1, "transport_type": "rdma"`:                         `transport "rdma", which hosts cannot use`,
		first + `, "ns_id": 1, "target_portal": "san.example"`:                   "invalid NVMe portal",
		`"vol_uuid": "` + namespace + `", "volume_replicas": [{` + second + `}]`: "consists of NVMe replicas",
		`"target_nqn": "nqn.v", "ns_id": 1, "portals": ["192.0.2.1"]`:            "cannot be read",
		`"ns_id": 1`: "cannot be read",
	} {
		attach(keys)
		require.ErrorContains(t, w.refusal, want, keys)
	}
}
