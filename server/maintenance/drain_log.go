package maintenance

import (
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// drainLog logs the beginnings and ends of drains.
type drainLog struct {
	logger hclog.Logger
	active map[structs.HostID]string // the names of the hosts whose drains were active at the last update
}

func (l *drainLog) update(rd state.Reader) {
	for id, name := range l.active {
		d := moves.GetDrain(rd, id)
		if d.Active() {
			continue
		}
		delete(l.active, id)
		if d != nil { // otherwise its host was deleted
			l.ended(rd, name, d)
		}
	}
	for d := range moves.ActiveDrains(rd) {
		if h := instances.GetHost(rd, d.HostID); h != nil && l.active[h.ID] == "" {
			l.active[h.ID] = h.Name
			l.logger.Info("drain running", "host", h.Name, "user_id", d.UserID, "request_id", d.RequestID)
		}
	}
}

func (l *drainLog) ended(rd state.Reader, host string, d *moves.Drain) {
	level := hclog.Info
	if d.Status == moves.DrainIncomplete {
		level = hclog.Warn
		for it := range moves.Items(rd, d.HostID) {
			if it.State == moves.Stays {
				l.logger.Warn("drain cannot move an item", "host", host, "id", it.ID, "reason", it.Reason)
			}
		}
	}
	l.logger.Log(level, "drain ended", "host", host, "status", d.Status, "reason", d.Reason)
}
