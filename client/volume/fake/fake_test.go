package fake_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/fake"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance(t *testing.T) {
	t.Parallel()
	storetest.Run(t, storetest.Config{NoData: true, Copies: []structs.HostID{"a", "b"}, Guest: "a",
		Open: func(h storetest.Host) (volume.Store, error) { return fake.New(h.ID, h.Cluster), nil }})
}

// emptyCluster has hosts that answer, and no volumes.
type emptyCluster struct {
	volume.Cluster
	changes int
}

func (*emptyCluster) Dial(ctx context.Context, host structs.HostID) (net.Conn, error) {
	near, far := net.Pipe()
	go new(fake.Store).Serve(ctx, host, far)
	return near, nil
}

func (c *emptyCluster) ChangeCopies(_ context.Context, change *volumes.CopyChange) (*volumes.Layout, error) {
	c.changes++
	return nil, volumes.NotFound("Volume", change.VolumeID)
}

func TestRebuildEndsWithItsVolume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var cluster emptyCluster
		s := fake.New("a", &cluster)
		s.Follow(&volumes.Layout{ID: "v", Engine: "a",
			Copies: []volumes.Copy{{HostID: "a"}, {HostID: "b", Stale: true}}})
		time.Sleep(time.Minute) // in a bubble
		s.Close()
		require.Equal(t, 1, cluster.changes)
	})
}
