// Package native serves Kilonova's own API at /v1, which operators and the CLI use. Responses have
// their own structs, separate from the stored ones. So the stored ones can change, and a new stored
// field, which may be a secret, is not published by accident.
//
// GET requests for lists and single records support blocking queries: with ?index=N the server
// answers when the result has changed after index N, or after ?wait (default 5m, at most 10m). The
// response header X-Kilonova-Index is the index for the next request. ?stale=true reads the state
// of this server, which may lag behind the leader's.
package native

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/job"
	"github.com/kilonova-cloud/kilonova/server/kept"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/notification"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/problem"
	"github.com/kilonova-cloud/kilonova/server/unpack"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// Options configure the service.
type Options struct {
	// ReadJob reads a job file of a user.
	ReadJob func(api.JobFile) (*api.JobSpec, error)
	// Auth verifies the token of an open event stream repeatedly, so that the stream ends when the
	// token is revoked. If nil, a stream ends only when its token expires.
	Auth httpapi.Authenticator
	// Compute answers /plan, /capacity and the routes of consoles.
	Compute *compute.Service
	// Jobs answers the routes that change jobs.
	Jobs *job.Service
	// Backups answers the routes of backups, their policies, imports and exports.
	Backups *backup.Service
	// Kept answers the routes that change kept disks and their losses.
	Kept *kept.Service
	// Volumes creates the volumes that get one disk of a backup. It is nil with an external Block Storage service.
	Volumes *volume.Service
	// Images copies images from other regions, and stores unpacked ones; nil with an external Glance.
	Images *image.Service
	// Objects answers the routes of buckets; nil without the S3 API.
	Objects *s3.Service
	// Maintenance answers the routes of drains and of the rebalancer.
	Maintenance *maintenance.Service
	// ExternalNetworks says that an external Neutron has the ports of instances.
	ExternalNetworks bool
	// External names the external services that replace built-in ones.
	External []string
	// Transport reaches another region. A cluster that stays alone needs none.
	Transport func(region string) http.RoundTripper
	// Version is the version of the program, for /agent/self.
	Version string
	// Metrics serves /metrics (see WithHostMetrics); nil omits the routes. Requests from this
	// machine need no token, unless they come through a proxy. The metrics must not name users or
	// secrets.
	Metrics http.Handler
	// Keys returns the key files that a backup holds, by name. If nil, backups have no keys.
	Keys func() (map[string][]byte, error)
	// Notifications configures the notifications in the event stream.
	Notifications notification.Settings
	// LostObjects is objectstore.Store.Lost; nil has none.
	LostObjects func(context.Context) ([]objectstore.LostObject, error)
	// Problems answers /problems. The caller runs it.
	Problems *problem.Finder
	// Fences has the fence agents of hosts.
	Fences fence.Devices
	// ManualEvacuation says that the leader evacuates no instance by itself.
	ManualEvacuation bool
	// History answers /history; nil has no points. The caller runs it.
	History *History
	// Heartbeat is the interval of heartbeats in an idle event stream; 0 is 10 s.
	Heartbeat time.Duration
}

// ruleAllProjects is the policy rule for reading the records of other projects.
var ruleAllProjects = httpapi.Admin("kilonova:all_projects")

var ruleMetrics = policy.Define("kilonova:metrics:show", policy.Admin+" or (role:reader and system_scope:all)")

type service struct {
	opts    Options
	search  searcher
	uploads unpack.Uploads
	network *network.Service // only decides who sees its resources
}

// Services returns the API at /v1.
func Services(o Options) []*httpapi.Service {
	o.Heartbeat = cmp.Or(o.Heartbeat, 10*time.Second)
	o.History = cmp.Or(o.History, &History{})
	if o.Keys == nil {
		o.Keys = func() (map[string][]byte, error) { return nil, nil }
	}
	s := &service{opts: o, network: network.New(nil, network.Options{})}
	native := newService("/v1", slices.Concat(s.serverRoutes(), s.hostRoutes(), s.instanceRoutes(), s.cloudRoutes(),
		s.metricsRoutes(), openAPIRoutes(), s.drainRoutes(), s.rebalanceRoutes(), s.jobRoutes(), usageRoutes(),
		s.providerRuleRoutes(), certificateRoutes(), dnsRoutes(), s.pingRoutes(), awsRoutes(), s.authorityRoutes(),
		s.repairRoutes(), s.failoverRoutes(), s.guestAgentRoutes(), s.vpnRoutes(), s.imageCopyRoutes(),
		s.bucketRoutes(), s.imageFileRoutes(),
		s.rolloutRoutes(), s.inventoryRoutes(), s.secretRoutes(), s.backupRoutes(), s.backupPolicyRoutes(),
		s.keptStateRoutes(), s.importRoutes(), s.exportRoutes(), s.keptDiskRoutes()))
	native.Scopes, native.MaxBody = policy.SystemScope, 2*job.MaxBytes
	return []*httpapi.Service{native}
}

// worksCutOff selects the requests that operators need during an outage: stale reads, and those about
// the servers themselves.
func worksCutOff(r *http.Request) bool {
	under := func(prefix string) bool { return strings.HasPrefix(r.URL.Path, "/v1/"+prefix) }
	switch {
	case r.Method != http.MethodGet:
		return under("agent/join")
	case slices.ContainsFunc([]string{"hosts", "instances", "operations", "orphans", "volumes",
		"volume-stores", "rebalance", "jobs"}, under):
		return httpapi.WantsStale(r)
	}
	return slices.ContainsFunc([]string{"agent/", "status/", "operator/raft/peers", "metrics", "federation/members",
		"problems", "openapi.json"}, under)
}
