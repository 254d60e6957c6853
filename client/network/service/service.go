// Package service answers the instances of a host: DHCP requests, router solicitations, DNS queries
// and requests for metadata.
//
// Every host of a network has the same service addresses, so requests never leave the host. All
// answers follow from the network as the servers describe it. There are no leases to store, and a
// restart of the agent loses nothing.
//
// The files of the protocols compute answers without the kernel. server.go connects them to the
// sockets, which service_linux.go opens.
package service

import (
	"context"
	"net/http"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/metadata"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DefaultDomain is the usual value of Config.Domain, as in Neutron.
const DefaultDomain = networks.DefaultDomain

// Config connects a Service to the host.
type Config struct {
	Logger hclog.Logger // nil discards
	// Domain is the DNS domain of all instances. Default: DefaultDomain.
	Domain string
	// Guest returns what an instance may read about itself, or nil if the instance does not exist.
	// The service does not change the guest. Guest, SetPassword and SetResult are required.
	Guest func(ctx context.Context, id structs.InstanceID) (*guestdata.Guest, error)
	// SetPassword stores the encrypted password that an instance reports.
	SetPassword func(ctx context.Context, id structs.InstanceID, password string) error
	// SetResult stores the exit code that the instance of a batch job reports.
	SetResult  func(ctx context.Context, id structs.InstanceID, code uint8) error
	VendorData *metadata.VendorData // nil if the operator has no vendor data services
	// ServeRunner answers the runner of a job in an instance; nil has none.
	ServeRunner func(http.ResponseWriter, *http.Request, structs.InstanceID) error
	// Resolvers returns the DNS servers for names outside of the networks, each with its port. They
	// are asked from the network namespace of the process. Default: those in /etc/resolv.conf.
	Resolvers func() ([]string, error)
}

// Service serves the networks of a host. It implements network.Services. Its methods may be called
// concurrently.
type Service struct {
	cfg Config

	mu      sync.Mutex
	servers map[structs.NetworkID]*server
}

// New returns a service without networks.
func New(cfg Config) *Service {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Domain == "" {
		cfg.Domain = DefaultDomain
	}
	if cfg.Resolvers == nil {
		cfg.Resolvers = hostResolvers
	}
	return &Service{cfg: cfg, servers: map[structs.NetworkID]*server{}}
}

// Update serves a network on a device in a network namespace. Later calls replace the network and
// keep the sockets. n and routers must not change afterwards.
func (s *Service) Update(namespace, device string, n *networks.HostNetwork, routers []networks.HostRouter) error {
	next, err := newNetwork(n, routers, s.cfg.Domain)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.servers[n.ID]
	if old != nil && old.namespace == namespace && old.device == device {
		old.replace(next)
		return nil
	}
	if old != nil {
		old.close()
		delete(s.servers, n.ID)
	}
	v, err := startServer(&s.cfg, namespace, device, next)
	if err != nil {
		return err
	}
	s.servers[n.ID] = v
	return nil
}

// Remove closes the sockets of a network. It does nothing if the network is not served.
func (s *Service) Remove(id structs.NetworkID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.servers[id]; v != nil {
		v.close()
		delete(s.servers, id)
	}
	return nil
}

// Close closes the sockets of all networks. Instances keep their addresses and routes.
func (s *Service) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, v := range s.servers {
		v.close()
		delete(s.servers, id)
	}
	return nil
}
