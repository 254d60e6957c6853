package native

import (
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// acceptClock ends this server's hold. The servers with the same time follow at their next survey.
func acceptClock(r *httpapi.Request) (any, error) {
	wall := r.Core.WallClock()
	s := wall.Status()
	if s.Offset.Abs() > clock.MaxOffset {
		return nil, structs.Errorf(structs.KindConflict, "the clock of this server differs from the others by %s: "+
			"set it right, for example with `timedatectl set-ntp true`", s.Offset.Abs().Round(time.Second))
	}
	wall.Accept()
	return api.Clock{Time: api.Time{Time: s.Now.UTC()}, WasHeld: s.Step != 0}, wall.Record()
}
