package coretest

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ForceLeave returns KindNotFound unless Info has such a member. It does not change Info.
func (c *Core) ForceLeave(name string) error {
	if !slices.ContainsFunc(c.Info.Members, func(m nomadlike.Member) bool { return m.Name == name }) {
		return structs.Errorf(structs.KindNotFound, "No agent is named %q.", name)
	}
	return nil
}
