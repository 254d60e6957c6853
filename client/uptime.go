package client

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// uptime serves Client.HostUptime. Clients of the API parse the output of the program uptime, so it
// returns that, read at most once a second for all hosts of this machine.
type uptime struct {
	mu   sync.Mutex
	text string
	at   time.Time
}

func (u *uptime) serve(ctx context.Context, _ *structs.Ack) (*instances.HostUptime, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if time.Since(u.at) > time.Second {
		out, err := uptimeText(ctx)
		if err != nil {
			return nil, structs.Errorf(structs.KindNotSupported, "the host cannot run the program uptime: %w", err)
		}
		u.text, u.at = string(out), time.Now()
	}
	return &instances.HostUptime{Text: u.text}, nil
}
