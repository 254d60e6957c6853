// Package apis lists the HTTP services of a server. The agent serves this list, a policy file can
// override its rules, and the tests of server/tests/walk check who may use each of its routes.
package apis

import (
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/server/aws/ec2"
	s3api "github.com/kilonova-cloud/kilonova/server/aws/s3/api"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	balancerapi "github.com/kilonova-cloud/kilonova/server/balancer/api"
	"github.com/kilonova-cloud/kilonova/server/compute"
	computeapi "github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/image"
	imageapi "github.com/kilonova-cloud/kilonova/server/image/api"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/network"
	networkapi "github.com/kilonova-cloud/kilonova/server/network/api"
	placementapi "github.com/kilonova-cloud/kilonova/server/placement/api"
	"github.com/kilonova-cloud/kilonova/server/volume"
	volumeapi "github.com/kilonova-cloud/kilonova/server/volume/api"
)

// Parts are what the services are made of.
type Parts struct {
	Core       nomadlike.Core
	Compute    *compute.Service
	Identity   *Identity        // nil with an external Keystone
	Image      *image.Service   // nil with an external Glance
	Network    *network.Service // nil with an external Neutron
	Volume     *volume.Service  // nil with an external Cinder
	Native     native.Options
	EC2        ec2.Options
	S3         s3api.Options
	Log        hclog.InterceptLogger // the log that /v1/agent/monitor streams
	Membership native.Membership
	Regions    *federation.Federation
	// BootstrapSecret creates the first administrator, or joins other regions.
	BootstrapSecret string
}

// Identity has the parts of the built-in Identity service.
type Identity struct {
	Tokens  *token.Authenticator
	Options identity.Options
	// RedeemResetSecret reports whether a secret allows a password reset. If it is nil, none does.
	RedeemResetSecret func(secret string) bool
}

// Services returns the HTTP services that a server with these parts offers.
func Services(p Parts) []*httpapi.Service {
	all := computeapi.Services(p.Compute)
	if i := p.Identity; i != nil {
		all = append(all, identityapi.Services(p.Core, i.Tokens, i.Options)...)
		all = append(all, native.BootstrapService(p.BootstrapSecret,
			native.PasswordResetRoute(i.Options, i.RedeemResetSecret)))
	}
	if p.Network != nil {
		all = append(all, networkapi.Services(p.Network)...)
		all = append(all, balancerapi.Services(balancer.New(p.Core, p.Network))...)
	} else {
		p.Native.External = append(p.Native.External, "Neutron")
	}
	if p.Image != nil {
		all = append(all, imageapi.Services(p.Image)...)
	} else {
		p.Native.External = append(p.Native.External, "Glance")
	}
	if p.Volume != nil {
		all = append(all, volumeapi.Services(p.Volume)...)
	} else {
		p.Native.External = append(p.Native.External, "Cinder")
	}
	all = append(all, ec2.Services(p.EC2)...)
	p.S3.Others = func() []*httpapi.Service { return all }
	all = append(all, s3api.Services(p.S3)...)
	all = append(all, placementapi.Services()...)
	p.Native.ExternalNetworks = p.Network == nil
	p.Native.Objects = p.S3.Service
	p.Native.Images, p.Native.Volumes = p.Image, p.Volume
	all = append(all, native.Services(p.Native)...)
	all = append(all, native.RegionServices(p.Regions, p.BootstrapSecret)...)
	all = append(all, native.MonitorService(p.Log), native.MembershipService(p.Membership))
	return all
}
