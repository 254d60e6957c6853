package client

import (
	"context"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// uptime serves Client.HostUptime. Clients of the API parse the output of the program uptime, so it
// runs that program, at most once a second for all hosts of this machine.
type uptime struct {
	mu   sync.Mutex
	text string
	at   time.Time
}

func (u *uptime) serve(ctx context.Context, _ *structs.Ack) (*instances.HostUptime, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if time.Since(u.at) > time.Second {
		cmd := exec.CommandContext(ctx, "uptime")
		cmd.Env = append(os.Environ(), "LC_ALL=C")
		out, err := cmd.Output()
		if err != nil {
			return nil, structs.Errorf(structs.KindNotSupported, "the host cannot run the program uptime: %w", err)
		}
		u.text, u.at = string(out), time.Now()
	}
	return &instances.HostUptime{Text: u.text}, nil
}
