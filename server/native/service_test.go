package native

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestServerThatIsCutOff(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.core.CutOff = structs.Errorf(structs.KindUnavailable, "no leader")
	for path, want := range map[string]int{"/hosts": 503, "/hosts?stale=true": 200, "/agent/members": 200,
		"/operator/raft/peers": 200, "/operator/snapshot?stale=true": 503, "/orphans": 503, "/orphans?stale": 200} {
		code, _, _ := w.get(path, "admin")
		require.Equal(t, want, code, path)
	}
}

func TestUnreachablePeerHasName(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.core.Info.Peers = []nomadlike.Peer{{ID: "s2"}}
	w.core.Agents = []nomadlike.Member{{Name: "lost", Tags: map[string]string{"id": "s2"}}}
	_, body, _ := w.get("/operator/raft/peers", "admin")
	require.Contains(t, body, `"lost"`)
}
