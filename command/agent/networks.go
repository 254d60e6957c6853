package agent

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/network/service"
	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// newNetworkAgent returns the network agent of this machine, or nil for the fake driver, whose
// guests are not connected to anything.
func (a *agent) newNetworkAgent() (*network.Agent, error) {
	c := a.config.Client
	if c.Drivers[0] == "fake" {
		return nil, nil
	}
	tunnel, err := netip.ParseAddr(c.Network.TunnelAddress)
	if err != nil { // it is not set
		if rpc, err := netip.ParseAddrPort(a.rpcAddr); err == nil {
			tunnel = rpc.Addr()
		}
	}
	dir := filepath.Join(c.StateDir, "network")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	logger := a.logger.Named("network")
	return network.New(network.Config{Logger: logger, Dir: dir, Tunnel: tunnel, BridgeMappings: c.Network.Bridges(),
		NAT: c.Network.NAT(), ClusterPorts: firewall.ClusterPorts(a.config), NamespaceDir: a.namespaceDir(),
		Machines: a.member.Machines,
		Services: service.New(service.Config{Logger: logger, VendorData: a.vendorData,
			// The host exists by the time that the agent builds a network.
			Guest: func(ctx context.Context, id structs.InstanceID) (*guestdata.Guest, error) {
				return a.host.Guest(ctx, id)
			},
			ServeRunner: func(w http.ResponseWriter, r *http.Request, id structs.InstanceID) error {
				return a.host.Programs().Serve(w, r, id)
			},
			SetPassword: func(ctx context.Context, id structs.InstanceID, password string) error {
				return a.host.SetGuestPassword(ctx, id, password)
			},
			SetResult: func(ctx context.Context, id structs.InstanceID, code uint8) error {
				return a.host.SetGuestResult(ctx, id, code)
			}})})
}

// physicalNetworks returns the physical networks of simulated hosts.
func (a *agent) physicalNetworks() []string {
	return slices.Sorted(maps.Keys(a.config.Client.Network.Bridges()))
}

// namespaceDir returns where the network agent mounts its namespaces; "" is in the data directory.
// A temporary data directory is never used again, so the development agents of a machine share a
// place, in which each removes what the last one left.
func (a *agent) namespaceDir() string {
	own, err := os.Readlink("/proc/self/ns/net") // "net:[NUMBER]"
	if !a.config.TempDataDir || err != nil {
		return ""
	}
	return "/run/kilonova-dev/netns-" + strings.Trim(own, "net:[]")
}
