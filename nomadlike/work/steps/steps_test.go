package steps

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// anyTable generates a table of up to five steps, some of them with an undoing step.
func anyTable(t *rapid.T) *Table {
	table := &Table{Undo: map[Name]Step{}, Moves: rapid.Bool().Draw(t, "moves")}
	places := []Place{OnHost, OnServer}
	if table.Moves {
		places = []Place{OnSource, OnDest, OnServer}
		table.Steps = append(table.Steps, Step{Name: "place", On: OnScheduler, Deadline: time.Minute})
	}
	for i := range rapid.IntRange(1, 5).Draw(t, "steps") {
		s := Step{Name: Name(fmt.Sprint("step", i)), On: rapid.SampledFrom(places).Draw(t, "on"), Deadline: time.Minute,
			Retries: rapid.IntRange(0, 3).Draw(t, "retries"), Backoff: time.Second,
			LostOK: rapid.Bool().Draw(t, "lostOK"), Spare: rapid.Bool().Draw(t, "spare"),
			Elsewhere: rapid.Bool().Draw(t, "elsewhere")}
		if rapid.Bool().Draw(t, "undo") {
			s.Undo = Name(fmt.Sprint("undo", i))
			table.Undo[s.Undo] = Step{Name: s.Undo, On: s.On, Deadline: time.Minute, Retries: 2}
		}
		if table.Moves && rapid.IntRange(0, 3).Draw(t, "owns") == 0 {
			s.Owns = OnDest
		}
		table.Steps = append(table.Steps, s)
	}
	return table
}

// TestWorkEnds: work comes to an end whatever the outcomes of its attempts are. A step is undone
// only if it was begun.
func TestWorkEnds(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := Work{Table: anyTable(t), Progress: &Progress{HostID: "source", SourceID: "source", Generation: 1}}
		w.Begin(1)
		tried := map[Name]bool{}
		for n := 0; !w.Status.Final(); n++ {
			require.Less(t, n, 200, "%+v", w.History)
			s, ok := w.Current()
			require.True(t, ok)
			require.Greater(t, w.Deadline, w.StartedAt)
			tried[w.Step] = true
			if w.Status == Undoing {
				require.True(t, tried[w.Steps[w.undone()].Name], "%s undoes a step that was not begun", w.Step)
				require.Empty(t, w.OwnerID, "undoing after the subject has moved to another host")
			}
			now := w.StartedAt + 1
			if s.On == OnScheduler && rapid.Bool().Draw(t, "placed") {
				w.Placed(structs.HostID(fmt.Sprint("dest", n)), w.Generation+1, now)
				continue
			}
			o := Outcome{Step: w.Step, Attempt: w.Attempt, Undo: w.Status == Undoing, Generation: w.Generation,
				Error:     rapid.SampledFrom([]string{"", "it broke"}).Draw(t, "error"),
				Retryable: rapid.Bool().Draw(t, "retryable"), HostLost: onHost(s.On) && rapid.Bool().Draw(t, "lost")}
			if s.On == OnScheduler || o.HostLost {
				o.Error = "no host"
			}
			stale := o
			stale.Generation++
			before := w.Progress.Copy()
			require.Equal(t, Stale, w.Next(stale, now))
			require.Equal(t, before, w.Progress.Copy(), "a stale outcome must not change anything")
			require.NotEqual(t, Stale, w.Next(o, now))
		}
		require.Equal(t, w.Status == Succeeded, w.Error == "")
	})
}

// TestCopy: a copy shares no slice to which the engine appends.
func TestCopy(t *testing.T) {
	t.Parallel()
	p := Progress{AvoidHosts: make([]structs.HostID, 0, 1), Lost: make([]structs.HostID, 0, 1),
		History: make([]Record, 0, 1)}
	c := p.Copy()
	for i := range reflect.TypeFor[Progress]().NumField() {
		if f := reflect.ValueOf(c).Field(i); f.Kind() == reflect.Slice {
			require.Zero(t, f.Cap(), reflect.TypeFor[Progress]().Field(i).Name)
		}
	}
}
