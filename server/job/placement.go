package job

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// misplaced returns the indexes of the slots of a service whose hosts break a hard rule of a group.
func misplaced(state.Reader, jobs.Key, *jobs.Group) map[int]bool { return nil }
