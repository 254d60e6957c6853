// Package compute is the Compute service: Service manages instances and what they need, for any
// caller. Package api below it serves the HTTP API.
package compute

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

// Options are the operator's settings. The zero value has Nova's defaults, without remote consoles.
type Options struct {
	// do not return a password for a new instance ([api]enable_instance_password = false)
	NoAdminPass bool
	Tokens      revocation.Verifier // ends consoles with the rights of their users; nil never does
	// PasswordWait is how long SetPassword waits for the guest.
	PasswordWait time.Duration
	// [DEFAULT]default_schedule_zone: zone of instances that request none; "" is any
	DefaultZone string
	// largest number of instances in one request; 0 is 10000
	MaxPerRequest    int
	ConsoleLineLimit int  // largest number of lines of console output; 0 is no limit
	ResizeToSameHost bool // [DEFAULT]allow_resize_to_same_host: a resize may stay on its host
	// [DEFAULT]reclaim_instance_interval: how long a deleted instance can be restored; 0 deletes at
	// once
	ReclaimAfter time.Duration
	// [DEFAULT]shelved_offload_time: how long a shelved instance stays on its host; 0 does not keep
	// it, a negative time keeps it until ShelveOffload
	OffloadAfter time.Duration
	Consoles     Consoles // remote consoles; none by default
	// [DEFAULT]instance_usage_audit_period; the zero value is a month
	UsagePeriod instances.UsagePeriod
	Images      Images // Image service; nil is this cluster's own
	// limits of projects without limits in Keystone; nil is none
	ImageLimits images.ImageLimits
	Legacy      bool // the API serves the routes that Nova has removed
	VPN         VPN
	Regions     Regions // needed in a federation, and to found one
	// SimulationTime is how long a simulation may run; 0 is 30 s.
	SimulationTime time.Duration
	Now            func() time.Time // time in commands; nil is the server's guarded clock
}

// VPN has the names or ids of the image and the flavor for the VPNs of projects.
type VPN struct{ Image, Flavor string }

// WithDefaults returns the options with the defaults of those that are not set, except for Images.
func (o Options) WithDefaults() Options {
	if o.MaxPerRequest <= 0 {
		o.MaxPerRequest = 10000
	}
	if o.Consoles.TokenTTL <= 0 {
		o.Consoles.TokenTTL = 10 * time.Minute
	}
	if o.SimulationTime <= 0 {
		o.SimulationTime = 30 * time.Second
	}
	return o
}

// Time returns the time for a command.
func (o Options) Time() structs.Time { return structs.TimeOf(o.Now()) }
