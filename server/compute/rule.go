package compute

import "github.com/kilonova-cloud/kilonova/server/policy"

// The rules that the methods of Service authorize their callers with. Routes name the same rules.
const (
	instanceRules   = "os_compute_api:servers:"
	adminRules      = "os_compute_api:os-admin-actions:"
	lockRules       = "os_compute_api:os-lock-server:"
	migrateRules    = "os_compute_api:os-migrate-server:"
	aggregateRules  = "os_compute_api:os-aggregates:"
	attachmentRules = "os_compute_api:os-volumes-attachments:"
	tagRules        = "os_compute_api:os-server-tags:"
	keypairRules    = "os_compute_api:os-keypairs:"
	groupRules      = "os_compute_api:os-server-groups:"
	migrationRules  = "os_compute_api:servers:migrations:"
	shelveRules     = "os_compute_api:os-shelve:"
)

// Instances.
var (
	RuleCreate          = policy.Define(instanceRules+"create", policy.MemberOrAdmin)
	ruleForcedHost      = policy.Define(instanceRules+"create:forced_host", policy.Admin)
	ruleRequestedHost   = policy.Define("compute:servers:create:requested_destination", policy.Admin)
	RuleList            = policy.Define(instanceRules+"index", policy.ReaderOrAdmin)
	RuleListDetail      = policy.Define(instanceRules+"detail", policy.ReaderOrAdmin)
	RuleShow            = policy.Define(instanceRules+"show", policy.ReaderOrAdmin)
	ruleAllProjects     = policy.Define(instanceRules+"index:get_all_tenants", policy.Admin)
	ruleAllDetail       = policy.Define(instanceRules+"detail:get_all_tenants", policy.Admin)
	RuleAllFilters      = policy.Define(instanceRules+"allow_all_filters", policy.Admin)
	RuleUpdate          = policy.Define(instanceRules+"update", policy.MemberOrAdmin)
	RuleDelete          = policy.Define(instanceRules+"delete", policy.MemberOrAdmin)
	RuleForceDelete     = policy.Define("os_compute_api:os-deferred-delete:force", policy.MemberOrAdmin)
	RuleRestore         = policy.Define("os_compute_api:os-deferred-delete:restore", policy.MemberOrAdmin)
	RuleRebuild         = policy.Define(instanceRules+"rebuild", policy.MemberOrAdmin)
	RuleCreateImage     = policy.Define(instanceRules+"create_image", policy.MemberOrAdmin)
	RuleCreateBackup    = policy.Define("os_compute_api:os-create-backup", policy.MemberOrAdmin)
	RuleSetPassword     = policy.Define("os_compute_api:os-admin-password", policy.MemberOrAdmin)
	RuleLock            = policy.Define(lockRules+"lock", policy.MemberOrAdmin)
	RuleUnlock          = policy.Define(lockRules+"unlock", policy.MemberOrAdmin)
	ruleUnlockOverride  = policy.Define(lockRules+"unlock:unlock_override", policy.Admin)
	RuleResetState      = policy.Define(adminRules+"reset_state", policy.Admin)
	RuleInjectNetwork   = policy.Define(adminRules+"inject_network_info", policy.Admin)
	RuleConsoleOutput   = policy.Define("os_compute_api:os-console-output", policy.MemberOrAdmin)
	RuleRemoteConsole   = policy.Define("os_compute_api:os-remote-consoles", policy.MemberOrAdmin)
	RuleConsoleToken    = policy.Define("os_compute_api:os-console-auth-tokens", policy.Admin)
	RuleCreateMetadata  = policy.Define("os_compute_api:server-metadata:create", policy.MemberOrAdmin)
	RuleReplaceMetadata = policy.Define("os_compute_api:server-metadata:update_all", policy.MemberOrAdmin)
	RuleUpdateMetadata  = policy.Define("os_compute_api:server-metadata:update", policy.MemberOrAdmin)
	RuleDeleteMetadata  = policy.Define("os_compute_api:server-metadata:delete", policy.MemberOrAdmin)
	RuleClearPassword   = policy.Define("os_compute_api:os-server-password:clear", policy.MemberOrAdmin)
	RuleShowDiagnostics = policy.Define("os_compute_api:os-server-diagnostics", policy.Admin)
	RuleExternalEvents  = policy.Define("os_compute_api:os-server-external-events:create", policy.ServiceOrAdmin)
)

// Power states.
var (
	RuleStart     = policy.Define(instanceRules+"start", policy.MemberOrAdmin)
	RuleStop      = policy.Define(instanceRules+"stop", policy.MemberOrAdmin)
	RuleReboot    = policy.Define(instanceRules+"reboot", policy.MemberOrAdmin)
	RuleCrashDump = policy.Define(instanceRules+"trigger_crash_dump", policy.MemberOrAdmin)
	RulePause     = policy.Define("os_compute_api:os-pause-server:pause", policy.MemberOrAdmin)
	RuleUnpause   = policy.Define("os_compute_api:os-pause-server:unpause", policy.MemberOrAdmin)
	RuleSuspend   = policy.Define("os_compute_api:os-suspend-server:suspend", policy.MemberOrAdmin)
	RuleResume    = policy.Define("os_compute_api:os-suspend-server:resume", policy.MemberOrAdmin)
	RuleRescue    = policy.Define("os_compute_api:os-rescue", policy.MemberOrAdmin)
	RuleUnrescue  = policy.Define("os_compute_api:os-unrescue", policy.MemberOrAdmin)
)

// Moves to another host or flavor.
var (
	RuleResize          = policy.Define(instanceRules+"resize", policy.MemberOrAdmin)
	RuleConfirmResize   = policy.Define(instanceRules+"confirm_resize", policy.MemberOrAdmin)
	RuleRevertResize    = policy.Define(instanceRules+"revert_resize", policy.MemberOrAdmin)
	RuleMigrate         = policy.Define(migrateRules+"migrate", policy.ManagerOrAdmin)
	ruleMigrateHost     = policy.Define(migrateRules+"migrate:host", policy.Admin)
	RuleLiveMigrate     = policy.Define(migrateRules+"migrate_live", policy.ManagerOrAdmin)
	ruleLiveMigrateHost = policy.Define(migrateRules+"migrate_live:host", policy.Admin)
	RuleEvacuate        = policy.Define("os_compute_api:os-evacuate", policy.Admin)
	RuleShelve          = policy.Define(shelveRules+"shelve", policy.MemberOrAdmin)
	RuleShelveOffload   = policy.Define(shelveRules+"shelve_offload", policy.Admin)
	RuleUnshelve        = policy.Define(shelveRules+"unshelve", policy.MemberOrAdmin)
	ruleUnshelveToHost  = policy.Define(shelveRules+"unshelve_to_host", policy.Admin)
	RuleAbortMigration  = policy.Define(migrationRules+"delete", policy.ManagerOrAdmin)
	RuleForceMigration  = policy.Define(migrationRules+"force_complete", policy.ManagerOrAdmin)
)

// Keypairs. Users have their own, and administrators all.
var (
	RuleListKeypairs  = policy.Define(keypairRules+"index", policy.SelfOrAdmin)
	RuleShowKeypair   = policy.Define(keypairRules+"show", policy.SelfOrAdmin)
	RuleCreateKeypair = policy.Define(keypairRules+"create", policy.SelfOrAdmin)
	RuleDeleteKeypair = policy.Define(keypairRules+"delete", policy.SelfOrAdmin)
)

// Server groups.
var (
	RuleShowServerGroup   = policy.Define(groupRules+"show", policy.ReaderOrAdmin)
	RuleCreateServerGroup = policy.Define(groupRules+"create", policy.MemberOrAdmin)
	RuleDeleteServerGroup = policy.Define(groupRules+"delete", policy.MemberOrAdmin)
)

// Flavors.
var (
	RuleCreateFlavor       = policy.Define("os_compute_api:os-flavor-manage:create", policy.Admin)
	RuleUpdateFlavor       = policy.Define("os_compute_api:os-flavor-manage:update", policy.Admin)
	RuleDeleteFlavor       = policy.Define("os_compute_api:os-flavor-manage:delete", policy.Admin)
	RuleAddFlavorAccess    = policy.Define("os_compute_api:os-flavor-access:add_tenant_access", policy.Admin)
	RuleRemoveFlavorAccess = policy.Define("os_compute_api:os-flavor-access:remove_tenant_access", policy.Admin)
	RuleCreateExtraSpecs   = policy.Define("os_compute_api:os-flavor-extra-specs:create", policy.Admin)
	RuleUpdateExtraSpec    = policy.Define("os_compute_api:os-flavor-extra-specs:update", policy.Admin)
	RuleDeleteExtraSpec    = policy.Define("os_compute_api:os-flavor-extra-specs:delete", policy.Admin)
)

// Host aggregates.
var (
	RuleShowAggregate        = policy.Define(aggregateRules+"show", policy.Admin)
	RuleCreateAggregate      = policy.Define(aggregateRules+"create", policy.Admin)
	RuleUpdateAggregate      = policy.Define(aggregateRules+"update", policy.Admin)
	RuleSetAggregateMetadata = policy.Define(aggregateRules+"set_metadata", policy.Admin)
	RuleDeleteAggregate      = policy.Define(aggregateRules+"delete", policy.Admin)
	RuleAddAggregateHost     = policy.Define(aggregateRules+"add_host", policy.Admin)
	RuleRemoveAggregateHost  = policy.Define(aggregateRules+"remove_host", policy.Admin)
	RuleCacheImages          = policy.Define("compute:aggregates:images", policy.Admin)
)

// Quotas.
var (
	RuleUpdateQuota      = policy.Define("os_compute_api:os-quota-sets:update", policy.Admin)
	RuleDeleteQuota      = policy.Define("os_compute_api:os-quota-sets:delete", policy.Admin)
	RuleUpdateQuotaClass = policy.Define("os_compute_api:os-quota-class-sets:update", policy.Admin)
)

// Tags, ports and volumes of instances.
var (
	RuleReplaceTags      = policy.Define(tagRules+"update_all", policy.MemberOrAdmin)
	RuleDeleteTags       = policy.Define(tagRules+"delete_all", policy.MemberOrAdmin)
	RuleAddTag           = policy.Define(tagRules+"update", policy.MemberOrAdmin)
	RuleDeleteTag        = policy.Define(tagRules+"delete", policy.MemberOrAdmin)
	RuleExternalNetwork  = policy.Define("network:attach_external_network", policy.Admin)
	RuleAttachInterface  = policy.Define("os_compute_api:os-attach-interfaces:create", policy.MemberOrAdmin)
	RuleDetachInterface  = policy.Define("os_compute_api:os-attach-interfaces:delete", policy.MemberOrAdmin)
	ruleCreateWithVolume = policy.Define("os_compute_api:servers:create:attach_volume", policy.MemberOrAdmin)
	ruleSnapshotVolumes  = policy.Define("os_compute_api:servers:create_image:allow_volume_backed",
		policy.MemberOrAdmin)
	RuleAttachVolume     = policy.Define(attachmentRules+"create", policy.MemberOrAdmin)
	RuleUpdateAttachment = policy.Define(attachmentRules+"update", policy.MemberOrAdmin)
	RuleSwapVolume       = policy.Define(attachmentRules+"swap", policy.ServiceOrAdmin)
	RuleDetachVolume     = policy.Define(attachmentRules+"delete", policy.MemberOrAdmin)
)

// Hosts, which Nova also calls services.
var (
	RuleUpdateService = policy.Define("os_compute_api:os-services:update", policy.Admin)
	RuleDeleteService = policy.Define("os_compute_api:os-services:delete", policy.Admin)
	RuleUpdateHost    = policy.Define("os_compute_api:os-hosts:update", policy.Admin)
)
