package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// A project can boot an image that is shared with it, and lists the image after it has accepted it.
func TestSharedImage(t *testing.T) {
	t.Parallel()
	c := newSmallCloud(t)
	const shared = "70a599e0-31e7-49b7-b260-868f441e8700"
	c.Core.Write(func(tx *state.Txn) {
		images.PutImage(tx, &images.Image{
			ID: shared, Name: "shared", Size: 1, ProjectID: "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
			Status: images.ImageActive, Visibility: "shared", CreatedAt: 1})
	})
	create := `{"server": {"name": "x", "flavorRef": "1", "networks": "none", "imageRef": "` + shared + `"}}`
	c.want(400, "alice", "2.37", "POST", "/servers", create)
	c.want(404, "alice", "2.1", "GET", "/images/"+shared, "")
	member := images.ImageMember{ImageID: shared, ProjectID: aliceProject, Status: images.ImageMemberPending}
	c.Core.Write(func(tx *state.Txn) { images.PutImageMember(tx, &member) })
	c.want(202, "alice", "2.37", "POST", "/servers", create)
	c.want(200, "alice", "2.1", "GET", "/images/"+shared, "")
	require.NotContains(t, c.want(200, "alice", "2.1", "GET", "/images", ""), shared)
	accepted := member
	accepted.Status = images.ImageMemberAccepted
	c.Core.Write(func(tx *state.Txn) { images.PutImageMember(tx, &accepted) })
	require.Contains(t, c.want(200, "alice", "2.1", "GET", "/images", ""), shared)
}
