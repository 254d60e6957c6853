package service

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/client/metadata"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// metadataServer returns the HTTP server for the instances of a network.
func (v *server) metadataServer() *http.Server {
	s := metadata.New(metadata.Config{Find: v.findGuest, SetPassword: v.cfg.SetPassword, SetResult: v.cfg.SetResult,
		ServeRunner: v.serveRunner, VendorData: v.cfg.VendorData, Log: v.log})
	return s.Server(v.network.Load().ID)
}

// findGuest returns the instance with an address, or nil. Addresses are those of the sockets, and
// filters keep instances from using the address of another.
func (v *server) findGuest(ctx context.Context, _ structs.NetworkID, source netip.Addr) (*guestdata.Guest, error) {
	port := v.network.Load().portAt(source)
	if port == nil || port.InstanceID == "" {
		return nil, nil
	}
	return v.cfg.Guest(ctx, port.InstanceID)
}

// serveRunner passes a request on with the instance of its address, so that a token is good only from there.
func (v *server) serveRunner(w http.ResponseWriter, r *http.Request, source netip.Addr) error {
	port := v.network.Load().portAt(source)
	if port == nil || port.InstanceID == "" || v.cfg.ServeRunner == nil {
		return structs.Errorf(structs.KindNotFound, "no instance has this address")
	}
	return v.cfg.ServeRunner(w, r, port.InstanceID)
}
