package cluster

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// turns limits the calls that read everything on a host: a reconciliation, and the first message of a
// stream of volumes. After a server's start all hosts make them at once. Without a limit they would
// starve heartbeats and the API, and time out together.
type turns chan struct{}

// newTurns leaves half of the processors to other work.
func newTurns() turns { return make(turns, max(1, runtime.GOMAXPROCS(0)/2)) }

// take waits for a turn. The caller must call release, which it may do repeatedly, before it waits for the
// network or the log. A call waits only for half of its time, so that its host still wants the answer.
func (t turns) take(ctx context.Context) (release func(), err error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	select {
	case t <- struct{}{}:
		return sync.OnceFunc(func() { <-t }), nil
	case <-ctx.Done():
		return nil, structs.Errorf(structs.KindUnavailable, "this server is busy with other hosts that have connected")
	}
}
