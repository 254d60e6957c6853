package cluster

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestNoProjectDisplacesTheDeletedInstancesOfAnother(t *testing.T) {
	t.Parallel()
	var gone []*instances.Instance
	for name := range strings.FieldsSeq("a1 b1 b2 c1 c2 c3 c4") {
		gone = append(gone, &instances.Instance{ID: structs.InstanceID(name), Name: name,
			ProjectID: structs.ProjectID(name[:1])})
	}
	for keep, want := range map[int]string{8: "", 7: "", 5: "c1 c2", 4: "c1 c2 b1", 2: "c1 c2 b1 c3 a1"} {
		var names []string
		for _, ins := range surplus(gone, keep) {
			names = append(names, ins.Name)
		}
		require.Equal(t, want, strings.Join(names, " "), keep)
	}
}
