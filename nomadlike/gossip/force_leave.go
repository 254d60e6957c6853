package gossip

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ForceLeave removes an agent that has failed or left from the member lists of all agents. It
// returns KindNotFound for an unknown name, and KindConflict for an agent that still answers.
func (p *Pool) ForceLeave(name string) error {
	members := p.Members()
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == name })
	if i < 0 {
		return structs.Errorf(structs.KindNotFound, "No agent is named %q; `kilonova server members` lists them.", name)
	}
	if status := members[i].Status; status != "failed" && status != "left" {
		return structs.Errorf(structs.KindConflict, "Agent %s is %s (want failed or left): stop it first.", name,
			status)
	}
	if err := p.serf.RemoveFailedNodePrune(name); err != nil {
		return structs.Errorf(structs.KindUnavailable, "other agents may still list %s: %w", name, err)
	}
	return nil
}
