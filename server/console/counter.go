package console

import (
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// counter counts the open sessions of a server. It is safe for concurrent use.
type counter struct {
	mu        sync.Mutex
	total     int
	byProject map[structs.ProjectID]int
}

// add counts a session, or returns KindBusy if a limit is reached.
func (c *counter) add(project structs.ProjectID, maxPerProject, maxTotal int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.total >= maxTotal:
		return structs.Errorf(structs.KindBusy, "the server has %d console sessions, which is the limit", maxTotal)
	case c.byProject[project] >= maxPerProject:
		return structs.Errorf(structs.KindBusy, "project %s has %d console sessions, which is the limit", project,
			maxPerProject)
	case c.byProject == nil:
		c.byProject = map[structs.ProjectID]int{}
	}
	c.total++
	c.byProject[project]++
	return nil
}

func (c *counter) remove(project structs.ProjectID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total--
	if c.byProject[project]--; c.byProject[project] == 0 {
		delete(c.byProject, project)
	}
}
