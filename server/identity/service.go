package identity

import "github.com/kilonova-cloud/kilonova/nomadlike"

// Service is the Identity service. Its methods authorize their caller and return errors with
// Keystone's messages. Safe for concurrent use.
type Service struct {
	Options // with their defaults
	core    nomadlike.Core
}

// New returns the service on a core. Without a core it serves to list the routes of the API only.
func New(core nomadlike.Core, o Options) *Service {
	return &Service{Options: o.WithDefaults(), core: recheckingCore{core}}
}
