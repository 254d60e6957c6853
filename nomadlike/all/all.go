// Package all links every domain of the replicated state into a program: importing it registers
// their tables and commands. Every server imports it, and so does every test that reads a log or a
// snapshot.
package all

import (
	_ "github.com/kilonova-cloud/kilonova/nomadlike/admission"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/identities"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/images"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/instances"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/instances/commands"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/metadefs"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/networks"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/providers"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/restore"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/settings"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/tasks"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/volumes"
)
