package api_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The password in an answer is the one that the host gets. The state keeps it no longer.
func TestAdminPasswordReachesTheOperation(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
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
		require.Equal(t, want, op.Args.Secret)
		c.Core.Drive(nil)
		require.NotContains(t, string(c.state()), want)
		require.Empty(t, instances.GetOperation(c.Core.Stale(), op.ID).Args.Secret)
	}
	check(created["adminPass"])
	rebuilt := c.act(202, "alice", "2.104", id, fmt.Sprintf(`{"rebuild": {"imageRef": %q}}`, image)).json(t)
	check(rebuilt["server"].(map[string]any)["adminPass"])
	c.act(202, "alice", "2.104", id, `{"changePassword": {"adminPass": "changed-s3cret"}}`)
	check("changed-s3cret")
	check(c.act(200, "alice", "2.104", id, `{"rescue": {}}`).json(t)["adminPass"])
}
