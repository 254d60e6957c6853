package balancer

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// rulePrefix begins the names of the rules, which are Octavia's.
const rulePrefix = "os_load-balancer_api:"

// Kind is a kind of resource, with its rules.
type Kind struct {
	noun string

	List, Get, Create, Update, Delete *policy.Rule
}

func newKind(name, noun string) *Kind {
	define := func(action, check string) *policy.Rule {
		return policy.DefineForTarget(rulePrefix+name+":"+action, check)
	}
	return &Kind{noun: noun,
		List:   define("get_all", policy.ReaderOrAdmin),
		Get:    define("get_one", policy.ReaderOrAdmin),
		Create: define("post", policy.MemberOrAdmin),
		Update: define("put", policy.MemberOrAdmin),
		Delete: define("delete", policy.MemberOrAdmin)}
}

// NotFound returns the error for a resource that does not exist, or that the caller may not see.
func (k *Kind) NotFound(id string) error {
	return structs.Errorf(structs.KindNotFound, "%s %.80s not found.", k.noun, id)
}

// The kinds of resources.
var (
	Balancers = newKind("loadbalancer", "Load Balancer")
	Listeners = newKind("listener", "Listener")
	Pools     = newKind("pool", "Pool")
	Members   = newKind("member", "Member")
	Monitors  = newKind("healthmonitor", "Health Monitor")
)

// Further rules.
var (
	RuleCreate        = Balancers.Create
	RuleStatus        = policy.DefineForTarget(rulePrefix+"loadbalancer:get_status", policy.ReaderOrAdmin)
	RuleStats         = policy.DefineForTarget(rulePrefix+"loadbalancer:get_stats", policy.ReaderOrAdmin)
	RuleListenerStats = policy.DefineForTarget(rulePrefix+"listener:get_stats", policy.ReaderOrAdmin)
	// RuleFailover also shows the host of a balancer.
	RuleFailover = policy.DefineForTarget(rulePrefix+"loadbalancer:put_failover", policy.Admin)

	RuleProviders = policy.Define(rulePrefix+"provider:get_all", policy.ReaderOrAdmin)
	RuleFlavors   = policy.Define(rulePrefix+"flavor:get_all", policy.ReaderOrAdmin)

	RuleQuota         = policy.DefineForTarget(rulePrefix+"quota:get_one", policy.ReaderOrAdmin)
	RuleQuotaDefaults = policy.Define(rulePrefix+"quota:get_defaults", policy.ReaderOrAdmin)
	RuleQuotas        = policy.Define(rulePrefix+"quota:get_all-global", policy.Admin)
	RuleSetQuota      = policy.Define(rulePrefix+"quota:put", policy.Admin)

	// ruleListAll lets lists of every kind cover all projects.
	ruleListAll = policy.Define(rulePrefix+"loadbalancer:get_all-global", policy.Admin)
)
