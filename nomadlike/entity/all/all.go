// Package all links every domain of the replicated state into a program: importing it registers
// their tables and commands. Every server imports it, and so does every test that reads a log or a
// snapshot.
package all

import (
	_ "github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/owners"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)
