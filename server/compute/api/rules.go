package api

import "github.com/kilonova-cloud/kilonova/server/httpapi"

// The rules that handlers check in addition to those of their routes.
var (
	ruleHostStatus         = httpapi.Admin(instancePolicy + "show:host_status")
	ruleExtended           = httpapi.Admin("os_compute_api:os-extended-server-attributes")
	ruleActionEvents       = httpapi.Admin(actionPolicy + "events")
	ruleEventDetails       = httpapi.Admin(actionPolicy + "events:details")
	ruleAllMigrations      = httpapi.Admin(migrationsIndexPolicy + ":all_projects")
	ruleMigrationHosts     = httpapi.Admin(migrationsIndexPolicy + ":host")
	ruleLiveMigrationHosts = httpapi.Admin(migrationPolicy + "index:host")
	ruleOtherLimits        = httpapi.Admin("os_compute_api:limits:other_project")
	ruleAllGroups          = httpapi.Admin(groupPolicy + "index:all_projects")
)
