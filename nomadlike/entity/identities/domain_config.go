package identities

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DomainConfig has the options that clients have set for a domain. They have no effect.
type DomainConfig struct {
	structs.Meta
	DomainID structs.DomainID `codec:"id"`
	Options  []DomainOption   `codec:"options,omitempty"`
}

// DomainOption is one option of a DomainConfig.
type DomainOption struct {
	Group string `codec:"g"`
	Name  string `codec:"n"`
	Value []byte `codec:"v,omitempty"` // JSON; empty for a sensitive option, whose value is not stored
}

// DomainConfigWriteRequest replaces the configuration of a domain, or removes it if it has no
// options. It fails with KindNotFound without the domain, and with ErrChanged if Index is out of
// date.
type DomainConfigWriteRequest struct {
	Config DomainConfig `codec:"c"`
	Index  uint64       `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

var domainConfigTable = state.NewTable("domain_configs",
	func(v *DomainConfig) []string { return []string{string(v.DomainID)} })

// GetDomainConfig returns the configuration of a domain, or nil.
func GetDomainConfig(r state.Reader, id structs.DomainID) *DomainConfig {
	return domainConfigTable.Get(r, string(id))
}

// DomainConfigWrite stores or removes the configuration of a domain.
var DomainConfigWrite = fsm.RegisterOnce(275, "domain-config-write",
	func(tx *state.Txn, r *DomainConfigWriteRequest) (fsm.None, error) {
		id := r.Config.DomainID
		if GetDomain(tx, id) == nil {
			return fsm.None{}, notFound("domain", id)
		}
		if checkVersion(GetDomainConfig(tx, id), r.Index) != nil {
			return fsm.None{}, structs.ErrChanged
		}
		if len(r.Config.Options) == 0 {
			domainConfigTable.Delete(tx, string(id))
		} else {
			domainConfigTable.Put(tx, &r.Config)
		}
		return fsm.None{}, nil
	})
