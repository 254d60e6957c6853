package coretest

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Members returns the field Agents, which the test has set.
func (c *Core) Members() []nomadlike.Member { return c.Agents }

// ForceLeave returns KindNotFound unless Agents has such a member. It does not change Agents.
func (c *Core) ForceLeave(name string) error {
	if !slices.ContainsFunc(c.Agents, func(m nomadlike.Member) bool { return m.Name == name }) {
		return structs.Errorf(structs.KindNotFound, "No agent is named %q.", name)
	}
	return nil
}
