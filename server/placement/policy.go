package placement

import "github.com/kilonova-cloud/kilonova/server/policy"

// Policy is Placement's vocabulary in policy files. Its checks name context_is_admin where those of
// Placement name the role admin.
var Policy = policy.Register(policy.Service{
	Project: "Placement",
	Block:   "placement",
	Common: []policy.Entry{
		{Name: "admin_api", Check: policy.Admin},
		{Name: "service_api", Check: "role:service"},
		{Name: "admin_or_service_api", Check: "rule:context_is_admin or role:service"},
		{Name: "project_reader_api", Check: "role:reader and project_id:%(project_id)s"},
		{Name: "admin_or_project_reader_or_service_api",
			Check: "rule:context_is_admin or rule:project_reader_api or role:service"},
	},
	Names: `placement:allocation_candidates:list placement:allocations:delete placement:allocations:list
		placement:allocations:manage placement:allocations:update placement:reshaper:reshape
		placement:resource_classes:create placement:resource_classes:delete placement:resource_classes:list
		placement:resource_classes:show placement:resource_classes:update
		placement:resource_providers:aggregates:list placement:resource_providers:aggregates:update
		placement:resource_providers:allocations:list placement:resource_providers:create
		placement:resource_providers:delete placement:resource_providers:inventories:create
		placement:resource_providers:inventories:delete placement:resource_providers:inventories:list
		placement:resource_providers:inventories:show placement:resource_providers:inventories:update
		placement:resource_providers:list placement:resource_providers:show
		placement:resource_providers:traits:delete placement:resource_providers:traits:list
		placement:resource_providers:traits:update placement:resource_providers:update
		placement:resource_providers:usages placement:traits:delete placement:traits:list placement:traits:show
		placement:traits:update placement:usages`,
})

func adminOrService(name string) *policy.Rule {
	return Policy.Define("placement:"+name, "rule:admin_or_service_api")
}

// Placement's rules, with its defaults.
var (
	RuleListProviders  = adminOrService("resource_providers:list")
	RuleCreateProvider = adminOrService("resource_providers:create")
	RuleShowProvider   = adminOrService("resource_providers:show")
	RuleUpdateProvider = adminOrService("resource_providers:update")
	RuleDeleteProvider = adminOrService("resource_providers:delete")

	RuleListInventories = adminOrService("resource_providers:inventories:list")
	RuleCreateInventory = adminOrService("resource_providers:inventories:create")
	RuleShowInventory   = adminOrService("resource_providers:inventories:show")
	RuleUpdateInventory = adminOrService("resource_providers:inventories:update")
	RuleDeleteInventory = adminOrService("resource_providers:inventories:delete")

	RuleListAggregates   = adminOrService("resource_providers:aggregates:list")
	RuleUpdateAggregates = adminOrService("resource_providers:aggregates:update")

	RuleListProviderTraits   = adminOrService("resource_providers:traits:list")
	RuleUpdateProviderTraits = adminOrService("resource_providers:traits:update")
	RuleDeleteProviderTraits = adminOrService("resource_providers:traits:delete")
	RuleListTraits           = adminOrService("traits:list")
	RuleShowTrait            = adminOrService("traits:show")
	RuleUpdateTrait          = adminOrService("traits:update")
	RuleDeleteTrait          = adminOrService("traits:delete")

	RuleListClasses = adminOrService("resource_classes:list")
	RuleCreateClass = adminOrService("resource_classes:create")
	RuleShowClass   = adminOrService("resource_classes:show")
	RuleUpdateClass = adminOrService("resource_classes:update")
	RuleDeleteClass = adminOrService("resource_classes:delete")

	RuleProviderAllocations = adminOrService("resource_providers:allocations:list")
	RuleProviderUsages      = adminOrService("resource_providers:usages")
	RuleListAllocations     = adminOrService("allocations:list")
	RuleManageAllocations   = adminOrService("allocations:manage")
	RuleUpdateAllocations   = adminOrService("allocations:update")
	RuleDeleteAllocations   = adminOrService("allocations:delete")
	RuleListCandidates      = adminOrService("allocation_candidates:list")

	RuleReshape = Policy.Define("placement:reshaper:reshape", "rule:service_api")
	RuleUsages  = Policy.DefineForTarget("placement:usages", "rule:admin_or_project_reader_or_service_api")
)
