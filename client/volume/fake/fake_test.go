package fake_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/fake"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance(t *testing.T) {
	t.Parallel()
	storetest.Run(t, storetest.Config{NoData: true, Copies: []structs.HostID{"a", "b"}, Guest: "a",
		Open: func(h storetest.Host) (volume.Store, error) { return fake.New(h.ID, h.Cluster), nil }})
}
