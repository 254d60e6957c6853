package region

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// Peers implements compute.Regions.
type Peers struct{ *federation.Federation }

// Peer implements compute.Regions.
func (p Peers) Peer(ctx context.Context, region string) (compute.Peer, error) {
	server, err := p.Reach(ctx, region)
	if err != nil {
		return nil, err
	}
	return peer{server}, nil
}

// peer calls the Compute service of another region.
type peer struct{ server federation.Server }

func (p peer) Room(ctx context.Context, o *regions.Order) (*compute.Room, error) {
	return federation.Call[compute.Room](ctx, p.server, "Region.Room", o)
}

func (p peer) Create(ctx context.Context, o *regions.Order) (*regions.Receipt, error) {
	return federation.Call[regions.Receipt](ctx, p.server, "Region.CreateInstances", o)
}

func (p peer) List(ctx context.Context, q *compute.ForeignQuery) (*compute.ForeignPage, error) {
	return federation.Call[compute.ForeignPage](ctx, p.server, "Region.ListInstances", q)
}

func (p peer) Deleted(ctx context.Context, ids *compute.IDList) (*compute.IDList, error) {
	return federation.Call[compute.IDList](ctx, p.server, "Region.DeletedInstances", ids)
}

func (p peer) Capacities(ctx context.Context, none *structs.Ack) (*compute.Capacities, error) {
	return federation.Call[compute.Capacities](ctx, p.server, "Region.Capacities", none)
}

// handleInstances registers the methods that peer calls.
func (l *Link) handleInstances() {
	handlePeer(l, "Region.Room", compute.LocalPeer.Room)
	handlePeer(l, "Region.CreateInstances", compute.LocalPeer.Create)
	handlePeer(l, "Region.ListInstances", compute.LocalPeer.List)
	handlePeer(l, "Region.DeletedInstances", compute.LocalPeer.Deleted)
	handlePeer(l, "Region.Capacities", compute.LocalPeer.Capacities)
}

func handlePeer[Req, Resp any](l *Link, method string,
	h func(compute.LocalPeer, context.Context, *Req) (*Resp, error)) {
	federation.Handle(l.regions, method, func(ctx context.Context, _ string, req *Req) (*Resp, error) {
		select {
		case <-l.ready:
			return h(l.Compute, ctx, req)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
}

// KeepPointers is the leader's duty of compute.Service. It waits for Serve.
func (l *Link) KeepPointers(ctx context.Context, leader duty.Lead) {
	select {
	case <-l.ready:
		l.Compute.Service.KeepPointers(ctx, leader, l.logger.ResetNamed("regions"))
	case <-ctx.Done():
	}
}

// instanceRoutes matches the templates of the routes for one instance.
var instanceRoutes = regexp.MustCompile(`^(/compute/v2(\.1)?/(servers|os-volumes_boot)|/v1/instances)/\{`)

// followPointer sends a request for an instance of another region there. If that region is down, the Compute API of
// this one answers from the pointer. A request that has made its one hop gets the name of the region instead.
func (l *Link) followPointer(r *http.Request, s *httpapi.Service, route string,
	vars map[string]string) (answer *http.Response, _ error) {
	if s.Name != "compute" && s.Name != "native" || regions.GetFederation(l.core.Stale()) == nil ||
		!instanceRoutes.MatchString(route) {
		return nil, nil
	}
	id := structs.InstanceID(cmp.Or(vars["server_id"], vars["id"]))
	region, err := l.Compute.Service.Locate(r.Context(), id)
	if region != "" && !forwarded(r.Context()) {
		answer, err = l.Send(region, r)
	}
	switch down := errors.As(err, new(*federation.DownError)); {
	case answer != nil || region == "" && !down:
		return answer, err
	case down && s.Name == "compute" || !l.Compute.Sees(r.Header.Get("X-Auth-Token"), id):
		return nil, nil // others must not learn that the instance exists
	case err != nil:
		return nil, err
	case s.Name == "compute": // its URLs cannot name a region
		return nil, httpapi.Conflict("Instance %s is in region %s (want a request to that region).", id, region)
	}
	query := r.URL.Query()
	query.Set("region", region)
	return &http.Response{StatusCode: http.StatusTemporaryRedirect, Body: http.NoBody,
		Header: http.Header{"Location": {"?" + query.Encode()}}}, nil
}
