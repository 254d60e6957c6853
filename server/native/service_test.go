package native

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestServerThatIsCutOff(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.core.CutOff = structs.Errorf(structs.KindUnavailable, "no leader")
	for path, want := range map[string]int{"/hosts": 503, "/hosts?stale=true": 200, "/agent/members": 200,
		"/operator/raft/peers": 200, "/operator/snapshot?stale=true": 503} {
		code, _, _ := w.get(path, "admin")
		require.Equal(t, want, code, path)
	}
}
