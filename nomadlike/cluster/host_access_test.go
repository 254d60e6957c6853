package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestHostsGetOnlyTheirImagesAndDisks(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) {
		for _, id := range []string{"rescue", "shelved", "cached", "unused"} {
			images.PutImage(tx, &images.Image{ID: structs.ImageID(id), SHA512: id})
		}
		instances.PutInstance(tx, &instances.Instance{ID: "i", ImageSHA512: "deleted", ShelvedImageID: "shelved"})
		instances.PutClaim(tx, &instances.Claim{InstanceID: "i", HostID: "dest"})
		instances.PutOperation(tx, &instances.Operation{ID: "o", InstanceID: "i",
			Args: instances.OperationArgs{ImageID: "rescue"}})
		instances.PutMigration(tx, &instances.Migration{ID: "m", InstanceID: "i", SourceID: "source", DestID: "dest"})
		instances.PutImageCaching(tx, &instances.ImageCaching{ID: "c", Images: []structs.ImageID{"cached"},
			Aggregate: instances.Aggregate{Hosts: []structs.HostID{"dest"}}})
	})
	disks := func(source structs.HostID, id structs.InstanceID) admission.PeerRequest {
		return admission.PeerRequest{Disks: &instances.DisksRequest{HostID: source, InstanceID: id, MigrationID: "m"}}
	}
	check := func(host structs.HostID, req admission.PeerRequest) error {
		req.Hosts = []structs.HostID{host}
		return checkPeer(m.Store.Snapshot(), &req)
	}
	for i, req := range []admission.PeerRequest{{SHA512: "deleted"}, {SHA512: "rescue"}, {SHA512: "shelved"},
		{SHA512: "cached"}, disks("source", "i")} {
		require.NoError(t, check("dest", req), i)
		require.Error(t, check("third", req), i)
	}
	for i, req := range []admission.PeerRequest{{SHA512: "unused"}, disks("source", "j"), disks("third", "i")} {
		require.Error(t, check("dest", req), i)
	}
}
