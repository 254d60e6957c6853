package agent

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// joiner joins the gossip pool of the cluster.
type joiner struct {
	config.Gossip
	join   func(addrs []string) (int, error)
	lonely func() bool
	logger hclog.Logger
}

// run tries to join until one agent answers, and again whenever this agent sees no other server.
// Serf reconnects to failed members, but not to those that left, and all servers may have left.
func (j *joiner) run(ctx context.Context) {
	// The first pauses are short, so that agents that start together find each other within seconds.
	backoff := wait.Backoff{Min: min(time.Second, j.RetryInterval), Max: j.RetryInterval}
	for n := 1; ; n++ {
		pause := backoff.Next()
		joined := !j.lonely()
		if !joined {
			got, err := j.join(j.RetryJoin)
			joined = err == nil && !j.lonely()
			switch {
			case joined:
				j.logger.Info("joined the gossip pool", "agents", got)
			case j.RetryMax > 0 && n >= j.RetryMax:
				j.logger.Error("cannot join, giving up; run `kilonova server join`", "attempts", n, "error", err)
				return
			case err != nil:
				j.logger.Warn("cannot join, retrying", "error", err, "attempt", n, "next_in",
					pause.Round(time.Millisecond))
			}
		}
		if joined {
			backoff.Reset()
			n, pause = 0, max(j.RetryInterval, time.Second)
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}
