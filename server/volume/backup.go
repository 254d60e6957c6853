package volume

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/volumes"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleShowBackup is the rule for reading a backup.
var RuleShowBackup = Policy.DefineForTarget("backup:get", reader)

var backupKind = kind[structs.BackupID, volumes.Backup]{noun: "Backup", get: volumes.GetBackup, all: volumes.Backups,
	ofProject: volumes.ProjectBackups,
	owner: func(_ state.Reader, b *volumes.Backup) policy.Target {
		return policy.Target{UserID: b.UserID, ProjectID: b.ProjectID}
	}}
