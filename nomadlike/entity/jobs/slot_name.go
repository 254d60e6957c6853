package jobs

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CheckSlotNames returns KindConflict if slots of a group could have the names of another job's. That needs a dash
// in the name of a group: group b-c of job a, and group c of job a-b.
func CheckSlotNames(r state.Reader, k Key, v *Version, group string) error {
	own := k.Job + "-" + group
	for other := range versionTable.Scan(r, "id", string(k.ProjectID)) {
		for i := 0; i < len(other.Groups) && other.Key != k; i++ {
			theirs := other.Job + "-" + other.Groups[i].Name
			if own == theirs || (v.Batch && isRunOf(theirs, own)) || (other.Batch && isRunOf(own, theirs)) {
				return structs.Errorf(structs.KindConflict, "the slots of group %s would have the names of those "+
					"of group %s of job %s (want another name)", group, other.Groups[i].Name, other.Job)
			}
		}
	}
	return nil
}

// isRunOf reports whether a name is that of a batch job's group with the number of a run.
func isRunOf(name, batch string) bool {
	run, ok := strings.CutPrefix(name, batch+"-")
	return ok && strings.Trim(run, "0123456789") == ""
}
