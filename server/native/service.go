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
	native := newService("/v1", slices.Concat(s.routes(), s.drainRoutes(), s.rebalanceRoutes(), s.jobRoutes(),
		usageRoutes(),
		s.providerRuleRoutes(), certificateRoutes(), dnsRoutes(), s.pingRoutes(), awsRoutes(), authorityRoutes(),
		s.repairRoutes(), s.failoverRoutes(), s.guestAgentRoutes(), s.vpnRoutes(), s.imageCopyRoutes(),
		s.bucketRoutes(), s.imageFileRoutes(),
		s.rolloutRoutes(), s.inventoryRoutes(), s.secretRoutes(), s.backupRoutes(), s.backupPolicyRoutes(),
		s.importRoutes(), s.exportRoutes()))
	native.Scopes, native.MaxBody = policy.SystemScope, 2*job.MaxBytes
	return []*httpapi.Service{native}
}

func (s *service) routes() []httpapi.Route {
	get := http.MethodGet
	admin, user := httpapi.Admin, httpapi.ReaderOrAdmin
	list := []httpapi.Route{
		{Method: get, Path: "/agent/self", Rule: admin("kilonova:agent:show"), Handler: s.self},
		{Method: get, Path: "/agent/members", Rule: admin("kilonova:agent:members"), Handler: members},
		{Method: http.MethodDelete, Path: "/agent/members/{name}", Rule: admin("kilonova:agent:force_leave"),
			Status: http.StatusNoContent, Handler: forceLeave},
		{Method: get, Path: "/agent/health", Rule: httpapi.Anyone, Handler: health},
		{Method: get, Path: "/agent/pprof/{name}", Rule: admin("kilonova:agent:profile"), Query: profileQuery,
			Handler: agentProfile, Raw: true},
		{Method: http.MethodPost, Path: "/agent/coverage", Rule: admin("kilonova:agent:coverage"),
			Handler: takeCoverage},
		{Method: http.MethodPut, Path: "/agent/join", Rule: admin("kilonova:agent:join"), Body: joinSchema,
			Handler: join},
		{Method: get, Path: "/status/leader", Rule: admin("kilonova:status:show"), Handler: leader},
		{Method: get, Path: "/status/peers", Rule: admin("kilonova:status:show"), Handler: statusPeers},
		{Method: get, Path: "/operator/raft/peers", Rule: admin("kilonova:operator:raft:show"), Handler: raftPeers},
		{Method: http.MethodDelete, Path: "/operator/raft/peers/{id}", Rule: admin("kilonova:operator:raft:remove"),
			Query: forceQuery, Status: http.StatusNoContent, Handler: removePeer},
		{Method: http.MethodPost, Path: "/operator/raft/transfer-leadership",
			Rule: admin("kilonova:operator:raft:transfer"), Handler: transferLeadership},
		{Method: http.MethodPost, Path: "/operator/raft/check", Rule: admin("kilonova:operator:raft:check"),
			Handler: checkState},
		{Method: http.MethodPost, Path: "/operator/root-key/rotate", Rule: admin("kilonova:operator:root_key:rotate"),
			Handler: rotateRootKey},
		{Method: get, Path: "/operator/lost-objects", Rule: admin("kilonova:operator:lost_objects"),
			Handler: s.lostObjects},
		{Method: get, Path: "/operator/snapshot", Rule: admin("kilonova:operator:snapshot:save"),
			Handler: s.saveSnapshot, Raw: true, Audited: true},
		{Method: http.MethodPut, Path: "/operator/snapshot", Rule: ruleRestoreState,
			Query: restoreQuery, Handler: restoreSnapshot, Raw: true},

		{Method: get, Path: "/hosts", Rule: admin("kilonova:hosts:list"), Query: hostsQuery, Handler: listHosts},
		{Method: get, Path: "/hosts/{id}", Rule: admin("kilonova:hosts:show"), Query: showQuery, Handler: showHost},
		{Method: http.MethodDelete, Path: "/hosts/{id}", Rule: admin("kilonova:hosts:delete"), Query: forceQuery,
			Status: http.StatusNoContent, Handler: deleteHost},
		{Method: http.MethodPut, Path: "/hosts/{id}/fence", Rule: admin("kilonova:hosts:fence"), Body: fenceSchema,
			Handler: s.fenceHost},
		{Method: get, Path: "/hosts/{id}/pprof/{name}", Rule: admin("kilonova:hosts:profile"), Query: profileQuery,
			Handler: hostProfile},
		{Method: get, Path: "/orphans", Rule: admin("kilonova:orphans:list"), Query: showQuery, Handler: listOrphans},
		{Method: http.MethodPut, Path: "/hosts/{id}/orphans/{instance}/adopt", Rule: admin("kilonova:orphans:adopt"),
			Body: adoptSchema, Handler: adoptOrphan},
		{Method: http.MethodDelete, Path: "/hosts/{id}/orphans/{instance}", Rule: admin("kilonova:orphans:remove"),
			Status: http.StatusAccepted, Handler: removeOrphan},
		{Method: get, Path: "/instances", Rule: user("kilonova:instances:list"), Query: instancesQuery,
			Handler: s.listInstances},
		{Method: get, Path: "/instances/{id}", Rule: user("kilonova:instances:show"), Query: showQuery,
			Handler: s.showInstance},
		{Method: http.MethodPost, Path: "/instances/{id}/consoles", Rule: ruleCreateConsole, Body: consoleSchema,
			Handler: s.createConsole},
		{Method: http.MethodDelete, Path: "/instances/{id}/consoles", Rule: ruleRevokeConsole,
			Status: http.StatusNoContent, Handler: s.revokeConsoles},
		{Method: http.MethodDelete, Path: "/instances/{id}/consoles/{console}", Rule: ruleRevokeConsole,
			Status: http.StatusNoContent, Handler: s.revokeConsoles},
		{Method: get, Path: "/instances/{id}/ssh", Rule: compute.RuleSSH, Query: noQuery, Handler: s.openSSH,
			Status: http.StatusNoContent, Audited: true},
		{Method: get, Path: "/instances/{id}/rdp", Rule: admin("kilonova:consoles:rdp"), Handler: s.showRDPConsole},
		{Method: get, Path: "/operations", Rule: user("kilonova:operations:list"), Query: operationsQuery,
			Handler: listOperations},
		{Method: get, Path: "/operations/{id}", Rule: user("kilonova:operations:show"), Query: showQuery,
			Handler: showOperation},
		{Method: http.MethodPut, Path: "/operations/{id}/cancel", Rule: admin("kilonova:operations:cancel"),
			Status: http.StatusNoContent, Handler: cancelOperation},
		{Method: http.MethodPut, Path: "/plan", Rule: httpapi.MemberOrAdmin("kilonova:instances:plan"),
			Body: planSchema, Handler: s.plan},
		{Method: get, Path: "/capacity", Rule: compute.RuleCapacity, Query: capacityQuery, Handler: s.capacity},
		{Method: get, Path: "/capacity/failover", Rule: compute.RuleFailover, Query: failoverQuery,
			Handler: s.failover},
		{Method: get, Path: "/ports/{id}", Rule: admin("kilonova:ports:show"), Handler: showPort},
		{Method: get, Path: "/volumes", Rule: user("kilonova:volumes:list"), Query: volumesQuery, Handler: listVolumes},
		{Method: get, Path: "/volumes/{id}", Rule: user("kilonova:volumes:show"), Query: showQuery,
			Handler: showVolume},
		{Method: http.MethodPut, Path: "/volumes/{id}/recover", Rule: admin("kilonova:volumes:recover"),
			Body: recoverSchema, Handler: recoverVolume},
		{Method: http.MethodPut, Path: "/volumes/{id}/abandon-move", Rule: admin("kilonova:volumes:abandon_move"),
			Status: http.StatusNoContent, Handler: s.abandonMove},
		{Method: get, Path: "/volume-stores", Rule: admin("kilonova:volume_stores:list"), Query: showQuery,
			Handler: listVolumeStores},
		{Method: get, Path: "/policy/allowed", Rule: policy.Define("kilonova:policy:allowed", policy.Anybody),
			Query: allowedQuery, Handler: allowedRules},
		{Method: get, Path: "/problems", Rule: user("kilonova:problems:list"), Query: problemsQuery,
			Handler: s.listProblems},
		{Method: get, Path: "/history", Rule: admin("kilonova:history:show"), Query: noQuery,
			Handler: s.opts.History.show},
		{Method: get, Path: "/event/stream", Rule: user("kilonova:events:stream"), Query: streamQuery,
			Handler: s.stream, Raw: true, WatchesToken: true},
	}
	if s.opts.Metrics != nil {
		for _, path := range []string{"/metrics", "/metrics/targets", "/metrics/hosts/{id}"} {
			list = append(list, httpapi.Route{Method: get, Path: path, Rule: ruleMetrics, Loopback: true,
				Handler: s.metrics, Raw: true})
		}
	}
	return list
}

func (s *service) metrics(r *httpapi.Request) (any, error) {
	s.opts.Metrics.ServeHTTP(r.Writer, r.Request)
	return httpapi.Written, nil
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
		"problems"}, under)
}
