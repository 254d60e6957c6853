// Package maintenance moves instances for operators: it drains hosts and rebalances zones. Both are duties
// of the leader that keep their progress in the state, so a new leader continues them. Their plans take the
// same decisions in a simulation.
package maintenance

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// Service drains and rebalances. Its methods authorize the caller. It is safe for concurrent use.
type Service struct {
	core       nomadlike.Core
	compute    *compute.Service
	settings   atomic.Pointer[Settings]
	configured chan struct{} // receives after a change of settings
}

// New returns the service of a cluster.
func New(core nomadlike.Core, computing *compute.Service, settings Settings) *Service {
	s := &Service{core: core, compute: computing, configured: make(chan struct{}, 1)}
	s.settings.Store(&settings)
	return s
}

const (
	// pace is the time in which changes gather before a duty looks at them.
	pace = 20 * time.Millisecond
	// retryPause passes after an error of the cluster.
	retryPause = time.Second
	// maxReason limits the bytes of a stored error, so that many fit into a log entry.
	maxReason = 1000
)

// refusal reports whether an error is about the request, and not about the cluster or a race.
func refusal(err error) bool {
	// An instance that is gone is left out of the next turn.
	return err != nil && !structs.Transient(err) && !structs.IsKind(err, structs.KindNotFound)
}

// copyGiB returns the most that a migration copies: the local disks, and in a live one also the memory.
func copyGiB(ins *instances.Instance, kind instances.OperationKind) int64 {
	size := ins.Flavor.Resources()
	if kind == instances.OpLiveMigrate {
		return size.DiskGiB + (size.MemoryMiB+1023)/1024
	}
	return size.DiskGiB
}

// failure describes an operation of a move that has not succeeded.
func failure(op *instances.Operation) string {
	name := map[instances.OperationKind]string{instances.OpLiveMigrate: "live migration",
		instances.OpMigrate: "migration", instances.OpConfirmResize: "confirmation", instances.OpStop: "stop"}[op.Kind]
	cause := op.Error
	if i := slices.IndexFunc(op.History, func(r instances.StepRecord) bool { return r.Error != "" }); i >= 0 &&
		len(op.AvoidHosts) > 0 { // the last error only says that no host was left
		cause = op.History[i].Error
	}
	return clip.Middle("the "+name+" failed: "+cause, maxReason)
}
