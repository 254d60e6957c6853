//go:build !quick

package api

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

func TestActionsHaveNovasNames(t *testing.T) {
	t.Parallel()
	names := strings.Fields(`create delete evacuate restore stop start reboot rebuild revertResize confirmResize resize
		migrate pause unpause suspend resume rescue unrescue changePassword shelve shelveOffload unshelve live-migration
		live_migration_cancel live_migration_force_complete trigger_crash_dump attach_interface detach_interface lock
		unlock createBackup createImage resetState attach_volume detach_volume extend_volume swap_volume`)
	for _, kind := range append(operation.Kinds(), instances.OpLock, instances.OpUnlock, instances.OpResetState,
		instances.OpLiveAbort, instances.OpLiveForce) {
		if kind.OpensDisks() { // Nova has nothing like these
			continue
		}
		require.Contains(t, names, actionName(kind), kind)
	}
}
