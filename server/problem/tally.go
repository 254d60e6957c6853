package problem

import (
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const maxNames = 3

// tally sums up the records that make one problem together.
type tally struct {
	n     int
	names []string     // of the first ones
	since structs.Time // the earliest
}

// String lists the records, such as "a, b, c and 2 more".
func (t *tally) String() string {
	names := strings.Join(t.names, ", ")
	if t.n == len(t.names) {
		return names
	}
	return fmt.Sprintf("%s and %d more", names, t.n-len(t.names))
}

type tallies[K comparable] map[K]*tally

func (all tallies[K]) add(k K, name string, since structs.Time) {
	if all[k] == nil {
		all[k] = &tally{since: since}
	}
	t := all[k]
	t.n++
	t.since = min(t.since, since)
	if t.n <= maxNames {
		t.names = append(t.names, name)
	}
}
