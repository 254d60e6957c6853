package consensus

import (
	"context"
	"testing"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Neither an older program nor data on a lost server may keep a replacement from voting.
func TestOnlyCopyingDelaysPromotion(t *testing.T) {
	t.Parallel()
	for status, ready := range map[structs.ImageCopies]bool{
		"": true, structs.ImagesComplete: true, structs.ImagesWaiting: true, structs.ImagesCopying: false} {
		p := promotion{identify: func(context.Context, string) (*structs.ServerIdentity, error) {
			return &structs.ServerIdentity{ID: "new", LastTerm: 1, Images: status}, nil
		}}
		stats := p.FetchServerStats(t.Context(), map[raft.ServerID]*autopilot.Server{"new": {}})
		require.Equal(t, ready, stats["new"].LastTerm == 1, status)
	}
}
