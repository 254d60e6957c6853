// Package metadata answers the metadata proxy of an external Neutron, which passes on the requests
// of guests with the signed id of their instance. Guests on Kilonova's own networks are answered on
// their host, by client/metadata.
package metadata

import (
	"context"
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Core reads and changes the replicated state.
type Core interface {
	fsm.Proposer
	Read(ctx context.Context) (state.Reader, error)
}

// Options are the operator's settings.
type Options struct {
	Secret     string                // Neutron's metadata_proxy_shared_secret; "" refuses all signatures
	VendorData *guesthttp.VendorData // may be nil
	AWSRegion  string
	Logger     hclog.Logger
}

type service struct {
	Options
	core Core
}

// Handler answers the requests of a metadata proxy and passes all others to next. It recognizes
// them by their headers, because a proxy cannot add a prefix to paths. So whatever path a guest
// asks for, it never reaches next.
func Handler(core Core, o Options, next http.Handler) http.Handler {
	s := &service{o, core}
	tree := &guesthttp.Tree{SetPassword: s.setPassword, SetResult: s.setResult, VendorData: o.VendorData}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !guestdata.IsProxied(r.Header) {
			next.ServeHTTP(w, r)
			return
		}
		// The port has no timeout for bodies, because of uploads.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(2 * guesthttp.Timeout))
		err := tree.Serve(w, r, func(ctx context.Context) (*guestdata.Guest, error) { return s.find(ctx, r) })
		if err != nil {
			s.Logger.Error("metadata request failed", "proxy", r.RemoteAddr, "error", err)
		}
	})
}

// find returns the guest that the headers of a request name.
func (s *service) find(ctx context.Context, r *http.Request) (*guestdata.Guest, error) {
	from, err := guestdata.CheckProxied(r.Header, s.Secret)
	if err != nil {
		s.Logger.Debug("metadata request refused", "proxy", r.RemoteAddr, "error", err)
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	// Users can write any instance's id into a port of their own, and the proxy signs it. Only the
	// project of the port reveals that.
	ins := instances.GetInstance(rd, from.InstanceID)
	if ins == nil || ins.Deleted() || ins.ProjectID != from.ProjectID {
		return nil, instances.NotFound(from.InstanceID)
	}
	g := guestdata.Of(ins, guestdata.Interfaces(rd, ins.ID))
	g.AddVolumes(rd)
	g.AddCRL(rd, ins.ProjectID)
	g.AddAgentBuild(rd, ins)
	g.AddEC2(rd, ins, s.AWSRegion)
	g.Domain = guestdata.DefaultDomain
	return g, nil
}

func (s *service) setPassword(ctx context.Context, id structs.InstanceID, password string) error {
	_, err := commands.InstancePassword.Propose(ctx, s.core, &instances.InstancePasswordRequest{ID: id,
		Password: password, Now: structs.TimeOf(time.Now())})
	return err
}

func (s *service) setResult(ctx context.Context, id structs.InstanceID, code uint8) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	exit := &commands.ExitRequest{InstanceID: id, Code: int(code)}
	news, err := exit.News(rd)
	if news {
		_, err = commands.JobExit.Propose(ctx, s.core, exit)
	}
	return err
}
