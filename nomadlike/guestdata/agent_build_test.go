package guestdata

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestAgentBuildIsVendorData(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) {
		instances.PutHost(tx, &instances.Host{ID: "h", Name: "h", HypervisorType: "QEMU",
			Architectures: []string{"x86_64", "aarch64"}})
	})
	for _, b := range [][3]string{{"xen", "linux", "x86_64"}, {"kvm", "linux", "x86_64"},
		{"qemu", "linux", "aarch64"}} {
		require.NoError(t, fsmtest.Propose(m, instances.AgentBuildCreate, &instances.AgentBuild{Hypervisor: b[0],
			OS: b[1], Architecture: b[2], Version: "1", URL: b[0] + ":" + b[2], MD5: "ab"}))
	}
	vendorData := func(properties map[string]string) string {
		g := &Guest{}
		g.AddAgentBuild(m.Store.Snapshot(), &instances.Instance{HostID: "h", ImageProps: properties})
		return string(encode(g.vendorData2()))
	}
	require.JSONEq(t, `{"static": {}, "guest_agent": {"version": "1", "url": "kvm:x86_64", "md5hash": "ab"}}`,
		vendorData(nil))
	require.Contains(t, vendorData(map[string]string{"hw_architecture": "aarch64"}), "qemu:aarch64")
	require.JSONEq(t, `{"static": {}}`, vendorData(map[string]string{"os_type": "windows"}))

	require.NoError(t, fsmtest.Propose(m, instances.AgentBuildUpdate, &instances.AgentBuild{ID: 2, URL: "new:url"}))
	require.Contains(t, vendorData(nil), "new:url")
	require.NoError(t, fsmtest.Propose(m, instances.AgentBuildDelete, &instances.AgentBuild{ID: 2}))
	require.JSONEq(t, `{"static": {}}`, vendorData(nil))
}
