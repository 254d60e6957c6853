package api_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The password in an answer is the one that the host gets. The state keeps it no longer.
func TestAdminPasswordReachesTheOperation(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.Core.Write(func(tx *state.Txn) { // a cluster that is being upgraded
		old := *settings.GetClusterSettings(tx)
		old.Format = fsm.FormatFirst
		settings.PutClusterSettings(tx, &old)
	})
	c.Core.AddHost("host-1")
	image := c.cirros().ID
	created := c.want(202, "alice", "2.104", "POST", "/servers", fmt.Sprintf(
		`{"server": {"name": "a", "imageRef": %q, "flavorRef": %q, "networks": "none"}}`, image, c.small().ID)).
		json(t)["server"].(map[string]any)
	id := created["id"].(string)
	check := func(want any) {
		t.Helper()
		r := c.Core.Stale()
		op := instances.GetOperation(r, instances.GetInstance(r, structs.InstanceID(id)).OperationID)
		got, err := nomadlike.SecretKey(nil).Open(op.ID, op.Args.SealedSecret)
		require.NoError(t, err)
		require.Equal(t, want, got+op.Args.Secret)
		require.Equal(t, settings.Reached(r, fsm.FormatTrust), got == "", "sealed until the log is encrypted")
		c.Core.Drive(nil)
		require.NotContains(t, string(c.state()), want)
		require.Empty(t, instances.GetOperation(c.Core.Stale(), op.ID).Args.SealedSecret)
	}
	check(created["adminPass"])
	_, err := settings.FormatRaise.Propose(t.Context(), c.Core, &settings.FormatRaiseRequest{Format: fsm.FormatTrust})
	require.NoError(t, err)
	rebuilt := c.act(202, "alice", "2.104", id, fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, image)).json(t)
	check(rebuilt["server"].(map[string]any)["adminPass"])
	c.act(202, "alice", "2.104", id, `{"changePassword": {"adminPass": "changed-s3cret"}}`)
	check("changed-s3cret")
	check(c.act(200, "alice", "2.104", id, `{"rescue": {}}`).json(t)["adminPass"])
}
