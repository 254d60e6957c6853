package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/configdrive"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// configDrives implements runner.ConfigDrives. A drive is a file with the id of its instance as
// its name.
type configDrives struct{ h *Host }

// Suffixes of the files beside a drive.
const (
	offerSuffix  = ".offer"  // has the id of the migration that may fetch the drive
	fetchSuffix  = ".fetch"  // directory of a drive that is being received
	rescueSuffix = ".rescue" // the drive of a rescue system
	tokenSuffix  = ".token"  // has the token of the guest's runner, which so outlasts a restore of the cluster
)

func (d configDrives) path(id structs.InstanceID) string {
	return filepath.Join(d.h.c.cfg.ConfigDrives, filepath.Base(string(id)))
}

// Get implements runner.ConfigDrives.
func (d configDrives) Get(ctx context.Context, ins *instances.Instance, password string, fresh bool) (string, error) {
	path := d.path(ins.ID)
	if _, err := os.Stat(path); err == nil && !fresh {
		return path, nil
	}
	return d.write(ctx, path, ins, password)
}

// Rescue implements runner.ConfigDrives.
func (d configDrives) Rescue(ctx context.Context, ins *instances.Instance, password string) (string, error) {
	return d.write(ctx, d.path(ins.ID)+rescueSuffix, ins, password)
}

// RemoveRescue implements runner.ConfigDrives.
func (d configDrives) RemoveRescue(id structs.InstanceID) error {
	return os.RemoveAll(d.path(id) + rescueSuffix)
}

// write creates a drive at path, and returns path.
func (d configDrives) write(ctx context.Context, path string, ins *instances.Instance,
	password string) (string, error) {
	h := d.h
	h.guests.forget(ins.ID) // the drive must have the newest data
	h.programs.Forget(ins.ID)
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
	if g.AdminPassword = password; h.switches != nil {
		g.Interfaces = guestdata.WithoutDHCP(g.Interfaces)
	}
	if h.c.cfg.ConfigDriveInterfaces {
		g.NetworkConfig = g.InterfacesFile()
	}
	if err := os.MkdirAll(h.c.cfg.ConfigDrives, 0o711); err != nil {
		return "", err
	}
	if g.Runner {
		if g.RunnerToken, err = d.ensureToken(ins.ID); err != nil {
			return "", err
		}
	}
	format := cmp.Or(h.c.cfg.ConfigDriveFormat, configdrive.ISO9660)
	return path, configdrive.Write(path, format, g.Drive(), ins.CreatedAt.Time())
}

// ensureToken returns the token of an instance's runner. It creates the token on first use.
func (d configDrives) ensureToken(id structs.InstanceID) (string, error) {
	token, err := d.h.RunnerToken(id)
	if token != "" || err != nil {
		return token, err
	}
	token = rand.Text()
	return token, atomicfile.Write(d.path(id)+tokenSuffix, []byte(token), 0o600)
}

// Offer implements runner.ConfigDrives.
func (d configDrives) Offer(id structs.InstanceID, m structs.MigrationID) error {
	if _, err := os.Stat(d.path(id)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return os.WriteFile(d.path(id)+offerSuffix, []byte(m), 0o600)
}

// offered returns the files that another host may fetch. A drive has secrets, so the host must know
// the id of the migration, as for disks.
func (d configDrives) offered(req instances.DisksRequest) ([]string, error) {
	path := d.path(req.InstanceID)
	if m, _ := os.ReadFile(path + offerSuffix); len(m) == 0 || string(m) != string(req.MigrationID) {
		return nil, structs.Errorf(structs.KindNotFound, "no config drive is offered for migration %s", req.MigrationID)
	}
	if _, err := os.Stat(path + tokenSuffix); err == nil {
		return []string{path, path + tokenSuffix}, nil
	}
	return []string{path}, nil
}

// Fetch implements runner.ConfigDrives.
func (d configDrives) Fetch(ctx context.Context, addr string, req instances.DisksRequest) error {
	if err := os.MkdirAll(d.h.c.cfg.ConfigDrives, 0o711); err != nil {
		return err
	}
	path := d.path(req.InstanceID)
	dir := path + fetchSuffix
	defer os.RemoveAll(dir)
	req.ConfigDrive = true
	if err := d.h.c.fetchDisks(ctx, addr, req, dir); err != nil {
		return err
	}
	d.h.programs.Forget(req.InstanceID)
	err := atomicfile.Rename(filepath.Join(dir, filepath.Base(path))+tokenSuffix, path+tokenSuffix)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return atomicfile.Rename(filepath.Join(dir, filepath.Base(path)), path)
}

// Remove implements runner.ConfigDrives.
func (d configDrives) Remove(id structs.InstanceID) error {
	d.h.guests.forget(id)
	if d.h.c.cfg.ConfigDrives == "" {
		return nil
	}
	path := d.path(id)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return errors.Join(os.RemoveAll(path+offerSuffix), os.RemoveAll(path+fetchSuffix), d.RemoveRescue(id),
		os.RemoveAll(path+tokenSuffix), d.h.programs.Remove(id))
}
