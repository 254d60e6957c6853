package client

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/client/configdrive"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/networks"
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
	data, err := call[guestdata.Guest](ctx, h.c, "Guest.Get", &instances.GuestRequest{
		HostSession: networks.HostSession{HostID: h.cfg.ID, Epoch: h.currentEpoch()}, InstanceID: id})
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

func (h *Host) configDrivePath(id structs.InstanceID) string {
	return filepath.Join(h.c.cfg.ConfigDrives, string(id))
}

// configDrive is runner.Config.ConfigDrive.
func (h *Host) configDrive(ctx context.Context, ins *instances.Instance, password string, fresh bool) (string, error) {
	path := h.configDrivePath(ins.ID)
	if _, err := os.Stat(path); err == nil && !fresh {
		return path, nil
	}
	h.guests.forget(ins.ID) // the drive must have the newest data
	data, err := h.Guest(ctx, ins.ID)
	if err != nil {
		return "", err
	}
	if data == nil {
		return "", structs.Errorf(structs.KindNotFound, "instance %s was deleted before its config drive was made",
			ins.ID)
	}
	g, err := h.c.cfg.VendorData.Add(ctx, data, true)
	if err != nil {
		return "", err
	}
	g.AdminPassword = password
	if err := os.MkdirAll(h.c.cfg.ConfigDrives, 0o711); err != nil {
		return "", err
	}
	format := cmp.Or(h.c.cfg.ConfigDriveFormat, configdrive.ISO9660)
	return path, configdrive.Write(path, format, g.Drive(), ins.CreatedAt.Time())
}

// removeConfigDrive is runner.Config.RemoveConfigDrive.
func (h *Host) removeConfigDrive(id structs.InstanceID) error {
	h.guests.forget(id)
	if h.c.cfg.ConfigDrives == "" {
		return nil
	}
	if err := os.Remove(h.configDrivePath(id)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
