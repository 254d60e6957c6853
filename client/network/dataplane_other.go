//go:build !linux

package network

import (
	"context"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// dataplane exists on Linux only.
type dataplane struct{}

func newDataplane(*Config, func(structs.PortID, *networks.BalancerReport)) (*dataplane,
	map[networks.NetworkType]string, error) {
	return nil, probe(), nil
}

func probe() map[networks.NetworkType]string { return missingAll("networks need a Linux host") }

// Checks fails, because networks need Linux.
func Checks(Config) []driver.HostCheck { return []driver.HostCheck{checkModules(probe())} }

func checkModules(missing map[networks.NetworkType]string) driver.HostCheck {
	return driver.HostCheck{Name: CheckModules, Text: missing[networks.TypeLocal], Blocks: driver.AbilityNetworks}
}

func (*dataplane) check(map[networks.NetworkType]string) []driver.HostCheck { return nil }

func (*dataplane) apply(_, _ *plan, _ bool) failures { return failures{wholeHost: errClosed} }

func (*dataplane) replaceTap(structs.PortID, bool) (bool, error) { return false, errClosed }

func (*dataplane) markLimits(structs.PortID, TapMode) (bool, error) { return false, errClosed }

func (*dataplane) unplugTap(string) error { return errClosed }

func (*dataplane) ping(context.Context, *PortStatus, []netip.Addr) (bool, error) {
	return false, errClosed
}

func (*dataplane) balancerReport(structs.PortID) *networks.BalancerReport { return nil }

func (*dataplane) balancerTraffic(structs.PortID) func() (map[string]networks.ListenerStats, error) {
	return nil
}

func (*dataplane) isDetached(string) bool { return false }

func (*dataplane) hasDevice(string) bool { return false }

func (*dataplane) isFenced() bool { return false }

func (*dataplane) announce() bool { return false }

func (*dataplane) watch(context.Context) <-chan struct{} { return nil }

func (*dataplane) watchShapers(context.Context) <-chan struct{} { return nil }

func (*dataplane) awaitFrame(context.Context, string) error { return errClosed }

func (*dataplane) damaged() bool { return false }

func (*dataplane) close() {}
