// Package metadata answers guests that read their metadata from 169.254.169.254, in the layouts of
// OpenStack and of EC2. The service runs on the guest's host, with one HTTP server for each
// network.
package metadata

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// VendorData adds the operator's data to that of a guest.
type VendorData = guesthttp.VendorData

// runnerPrefix begins the paths for the runners of jobs. They have a token of their own, so the options of
// EC2 do not apply.
const runnerPrefix = "/kilonova/v1/"

// Config connects a Service to the host.
type Config struct {
	// Find returns the guest with an address in a network, or nil if there is none. IPv6 guests may
	// use their link-local address, which has no zone here. The service does not change the guest.
	Find func(ctx context.Context, network structs.NetworkID, source netip.Addr) (*guestdata.Guest, error)
	// ServeRunner answers the requests below runnerPrefix, or returns an error for guesthttp.Refuse.
	ServeRunner func(w http.ResponseWriter, r *http.Request, source netip.Addr) error
	// SetPassword stores the encrypted password that a guest reports.
	SetPassword func(ctx context.Context, id structs.InstanceID, password string) error
	// SetResult stores the exit code that the guest of a batch job reports.
	SetResult  func(ctx context.Context, id structs.InstanceID, code uint8) error
	VendorData *VendorData // nil if the operator has no vendor data
	Log        hclog.Logger
}

// Service answers the guests of a host.
type Service struct {
	cfg    Config
	limits *limiter
}

// New returns a service.
func New(cfg Config) *Service { return &Service{cfg: cfg, limits: newLimiter()} }

// Server returns an HTTP server for a network. Its limits keep a guest from occupying the host with
// slow or large requests.
func (s *Service) Server(network structs.NetworkID) *http.Server {
	return &http.Server{
		Handler:           s.Handler(network),
		ConnContext:       withConn,
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       20 * time.Second,
		WriteTimeout:      guesthttp.Timeout + 30*time.Second,
		IdleTimeout:       30 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          s.cfg.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
}

// Handler answers requests that arrive in a network. It finds the guest by the address of the
// connection alone: guests can send any X-Forwarded-For or X-Instance-ID.
func (s *Service) Handler(network structs.NetworkID) http.Handler {
	tree := &guesthttp.Tree{SetPassword: s.cfg.SetPassword, SetResult: s.cfg.SetResult, VendorData: s.cfg.VendorData,
		LimitHops: limitHops}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer, err := netip.ParseAddrPort(r.RemoteAddr)
		if err != nil {
			http.Error(w, "unknown client address", http.StatusInternalServerError)
			return
		}
		source := peer.Addr().Unmap().WithZone("")
		if !s.limits.allow(guestKey{network, source}) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "too many requests", http.StatusTooManyRequests)
			return
		}
		if s.cfg.ServeRunner != nil && strings.HasPrefix(r.URL.Path, runnerPrefix) {
			err = guesthttp.Refuse(w, s.cfg.ServeRunner(w, r, source))
		} else {
			err = tree.Serve(w, r, func(ctx context.Context) (*guestdata.Guest, error) {
				return s.find(ctx, network, source)
			})
		}
		if err != nil {
			s.cfg.Log.Error("metadata request failed", "network", network, "source", source, "error", err)
		}
	})
}

// find returns the guest with an address in a network.
func (s *Service) find(ctx context.Context, network structs.NetworkID, source netip.Addr) (*guestdata.Guest, error) {
	guest, err := s.cfg.Find(ctx, network, source)
	if err != nil && !structs.IsKind(err, structs.KindNotFound) {
		return nil, structs.Errorf(structs.KindInternal, "find the guest: %w", err)
	}
	if guest == nil {
		s.cfg.Log.Debug("metadata request of an unknown guest", "network", network, "source", source)
		return nil, structs.Errorf(structs.KindNotFound, "no instance has this address")
	}
	return guest, nil
}
