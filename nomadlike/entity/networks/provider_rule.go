package networks

import (
	"iter"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ProviderRule is an operator's rule that drops packets of all ports, before their security groups and also
// without port security. It has no state, and so also drops the packets of connections that exist.
type ProviderRule struct {
	structs.Meta
	Drop

	Name        string       `codec:"name"`
	Description string       `codec:"desc,omitempty"`
	UpdatedAt   structs.Time `codec:"updated"`
}

// Drop describes the packets that a ProviderRule drops. Zero values match all.
type Drop struct {
	Egress   bool         `codec:"eg,omitempty"`    // from instances instead of to them
	Protocol string       `codec:"proto,omitempty"` // as in a SecurityGroupRule
	Ports    PortRange    `codec:"ports"`           // of the destination
	Remote   netip.Prefix `codec:"remote,omitempty"`
}

// maxProviderRules is low because every packet passes all rules.
const maxProviderRules = 100

// ProviderRuleDeleteRequest removes a provider rule.
type ProviderRuleDeleteRequest struct {
	Name string `codec:"name"`
}

var providerRuleTable = state.NewTable("provider_rules", func(v *ProviderRule) []string { return []string{v.Name} })

// ProviderRules iterates over the provider rules by name.
func ProviderRules(r state.Reader) iter.Seq[*ProviderRule] { return providerRuleTable.All(r) }

func providerDrops(r state.Reader) (all []Drop) {
	for v := range ProviderRules(r) {
		all = append(all, v.Drop)
	}
	return all
}

// ProviderRulePut creates a provider rule, or replaces the one with the same name.
var ProviderRulePut = fsm.RegisterOnce(632, "provider-rule-put",
	func(tx *state.Txn, v *ProviderRule) (*ProviderRule, error) {
		if providerRuleTable.Get(tx, v.Name) == nil && len(providerDrops(tx)) >= maxProviderRules {
			return nil, structs.Errorf(structs.KindConflict, "the cluster has %d provider rules, which is the limit",
				maxProviderRules)
		}
		providerRuleTable.Put(tx, v)
		return v, nil
	})

// ProviderRuleDelete removes a provider rule.
var ProviderRuleDelete = fsm.RegisterOnce(633, "provider-rule-delete",
	func(tx *state.Txn, r *ProviderRuleDeleteRequest) (fsm.None, error) {
		if providerRuleTable.Delete(tx, r.Name) == nil {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "provider rule %q does not exist", r.Name)
		}
		return fsm.None{}, nil
	})
