package fake

import (
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// RunKey is the key of an instance's metadata that makes its guest power itself off. The value is the
// time from its start on this host, such as 5s.
const RunKey = "fake_run"

// runTime returns a negative duration if the text is no value of RunKey.
func runTime(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		return -1
	}
	return d
}

// timeRunLocked sets the timer of a guest after each change of it.
func (d *Driver) timeRunLocked(g *guest) {
	d.cancelRunLocked(g.ID)
	if g.Run == "" || runTime(g.Run) < 0 || g.Power != driver.PowerRunning || d.runs == nil {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(time.Unix(0, g.StartedAt).Add(runTime(g.Run)).Sub(d.now()), func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.runs[g.ID] != timer {
			return
		}
		err := d.guestActsLocked(Control{Action: GuestPowerOff, Instance: g.ID, Description: "the guest shut down"})
		if err != nil {
			d.logger.Warn("cannot record that a guest has shut down", "instance_id", g.ID, "error", err)
		}
	})
	d.runs[g.ID] = timer
}

func (d *Driver) cancelRunLocked(id string) {
	if timer := d.runs[id]; timer != nil {
		timer.Stop()
		delete(d.runs, id)
	}
}
