package client

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// guestDataAge is how long the data of a guest are used before the host asks a server again. It is
// Nova's metadata_cache_expiration.
const guestDataAge = 15 * time.Second

// guestData has the data of the guests that asked for their metadata lately. It answers from older
// data while no server can be reached.
type guestData struct {
	mu     sync.Mutex
	guests map[structs.InstanceID]knownGuest
}

type knownGuest struct {
	data *guestdata.Guest
	at   time.Time
}

// Guest returns what a guest of this host can learn about itself, or nil if the cluster does not
// know the instance.
func (h *Host) Guest(ctx context.Context, id structs.InstanceID) (*guestdata.Guest, error) {
	h.guests.mu.Lock()
	known := h.guests.guests[id]
	h.guests.mu.Unlock()
	if known.data != nil && time.Since(known.at) < guestDataAge {
		return known.data, nil
	}
	data, err := h.fetchGuest(ctx, id)
	switch {
	case structs.IsKind(err, structs.KindNotFound):
		h.guests.forget(id)
		return nil, nil
	case err != nil && known.data != nil:
		return known.data, nil
	case err != nil:
		return nil, err
	}
	h.guests.mu.Lock()
	defer h.guests.mu.Unlock()
	if h.guests.guests == nil {
		h.guests.guests = map[structs.InstanceID]knownGuest{}
	}
	maps.DeleteFunc(h.guests.guests, func(_ structs.InstanceID, g knownGuest) bool {
		return time.Since(g.at) > time.Hour
	})
	h.guests.guests[id] = knownGuest{data, time.Now()}
	return data, nil
}

func (h *Host) fetchGuest(ctx context.Context, id structs.InstanceID) (*guestdata.Guest, error) {
	return call[guestdata.Guest](ctx, h.c, "Guest.Get", &instances.GuestRequest{
		HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: h.currentEpoch()}, InstanceID: id,
		KnowsOptions: true})
}

// interfacesFile asks a server, because the guest's ports are new.
func (h *Host) interfacesFile(ctx context.Context, id structs.InstanceID) ([]byte, error) {
	g, err := h.fetchGuest(ctx, id)
	if err != nil {
		return nil, err
	}
	return g.InterfacesFile(), nil
}

func (g *guestData) forget(id structs.InstanceID) {
	g.mu.Lock()
	delete(g.guests, id)
	g.mu.Unlock()
}

// SetGuestPassword stores the encrypted password that a guest reports.
func (h *Host) SetGuestPassword(ctx context.Context, id structs.InstanceID, password string) error {
	_, err := call[structs.Ack](ctx, h.c, "Guest.SetPassword", &instances.GuestPasswordRequest{
		HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: h.currentEpoch()}, InstanceID: id,
		Password: password})
	h.guests.forget(id)
	return err
}

// SetGuestResult stores the exit code that the guest of a batch job reports.
func (h *Host) SetGuestResult(ctx context.Context, id structs.InstanceID, code uint8) error {
	_, err := call[structs.Ack](ctx, h.c, "Guest.SetResult", &instances.GuestResultRequest{
		HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: h.currentEpoch()}, InstanceID: id, Code: code})
	return err
}
