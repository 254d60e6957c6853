package gossip

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ForceLeave removes an agent that has failed or left from the member lists of all agents. It
// returns KindNotFound for an unknown name, and KindConflict for an agent that still answers.
func (p *Pool) ForceLeave(name string) error {
	status := p.statusOf(name)
	if status == "" {
		return structs.Errorf(structs.KindNotFound, "No agent is named %q; `kilonova server members` lists them.", name)
	}
	if status != "failed" && status != "left" {
		return structs.Errorf(structs.KindConflict, "Agent %s is %s (want failed or left): stop it first.", name,
			status)
	}
	if err := p.serf.RemoveFailedNodePrune(name); err != nil {
		return structs.Errorf(structs.KindUnavailable, "other agents may still list %s: %w", name, err)
	}
	// Serf removes the member in a goroutine of its own, and the caller's next list must not have it.
	for end := time.Now().Add(time.Second); p.statusOf(name) == "left" && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	return nil
}

// statusOf returns "" for an unknown name.
func (p *Pool) statusOf(name string) string {
	for _, m := range p.Members() {
		if m.Name == name {
			return m.Status
		}
	}
	return ""
}
