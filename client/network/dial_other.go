//go:build !linux

package network

import (
	"context"
	"net"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Dial needs Linux.
func (a *Agent) Dial(context.Context, structs.NetworkID, netip.AddrPort) (net.Conn, error) {
	return nil, structs.Errorf(structs.KindUnavailable, "networks need Linux")
}
