package setup

import (
	"net"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"
)

// Route is an IPv4 route of the machine.
type Route struct {
	To      netip.Prefix
	Gateway netip.Addr // invalid for a network that the device is on
	Source  netip.Addr // the machine's address there, if the route names it
	Device  string
}

// Routes returns the routes of the main table.
func Routes() ([]Route, error) {
	found, err := netlink.RouteList(nil, syscall.AF_INET)
	if err != nil {
		return nil, err
	}
	var routes []Route
	for _, r := range found {
		device, err := net.InterfaceByIndex(r.LinkIndex)
		if err != nil || r.Dst == nil { // a route without a device, or with several
			continue
		}
		route := Route{Device: device.Name}
		route.To, _ = netip.ParsePrefix(r.Dst.String())
		route.Gateway, _ = netip.AddrFromSlice(r.Gw.To4())
		route.Source, _ = netip.AddrFromSlice(r.Src.To4())
		routes = append(routes, route)
	}
	return routes, nil
}
