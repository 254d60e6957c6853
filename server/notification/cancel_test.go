package notification

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestCancelledMigrationAnnouncesItsRollback(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create host2")
	w.core.Hold = func(op *instances.Operation) bool { return op.Step == instances.StepPrepare }
	w.operation(instances.OpLiveMigrate)
	w.drive(nil)
	_, err := commands.OperationCancel.Propose(t.Context(), w.core, &instances.OperationCancelRequest{
		ID: instances.GetInstance(w.core.Stale(), w.id).OperationID, Now: w.tick()})
	must(t, err)
	w.drive(nil)
	require.Subset(t, w.events(), []string{"instance.live_migration_abort.end",
		"instance.live_migration_rollback.start", "instance.live_migration_rollback.end"})
}
