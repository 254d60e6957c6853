package shared

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Draft names data that is still being written. It gets its final name by a rename, which fails once
// the draft is removed. So an engine can cancel the work of its predecessor.
type Draft struct {
	// Purpose is the same for all attempts at one job. It is a valid id.
	Purpose    string
	Generation uint64
	random     string
}

// NewDraft returns a draft with a new name.
func NewDraft(purpose string, generation uint64) Draft {
	return Draft{Purpose: purpose, Generation: generation, random: rand.Text()}
}

// String returns the name of the draft, which is no valid id.
func (d Draft) String() string {
	return fmt.Sprintf("draft.%s.%d.%s", d.Purpose, d.Generation, d.random)
}

// Drafts returns the drafts with a purpose among names.
func Drafts(names []string, purpose string) []Draft {
	var drafts []Draft
	for _, name := range names {
		parts := strings.Split(name, ".")
		if len(parts) != 4 || parts[0] != "draft" || parts[1] != purpose {
			continue
		}
		if generation, err := strconv.ParseUint(parts[2], 10, 64); err == nil {
			drafts = append(drafts, Draft{Purpose: purpose, Generation: generation, random: parts[3]})
		}
	}
	return drafts
}

// Supersedes returns the drafts of earlier attempts among names, which the caller must remove. It
// returns KindConflict if an engine with a higher generation has begun the job.
func (d Draft) Supersedes(names []string) ([]Draft, error) {
	drafts := Drafts(names, d.Purpose)
	for _, other := range drafts {
		if other.Generation > d.Generation {
			return nil, structs.Errorf(structs.KindConflict,
				"generation %d is outdated: %d has taken the volume job over", d.Generation, other.Generation)
		}
	}
	return drafts, nil
}
