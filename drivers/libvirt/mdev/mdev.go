// Package mdev creates and removes the mediated devices of guests.
package mdev

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Bus creates and removes mediated devices, such as vGPUs, through sysfs.
type Bus struct {
	sysfs string
	write func(path, text string) error
}

// Host is the bus of this machine.
var Host = Bus{sysfs: "/sys", write: writeAttribute}

func writeAttribute(path, text string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// Create makes the missing devices of an instance, after it has removed those that a resize left.
// Errors: ErrExhausted if a parent has no room.
func (m Bus) Create(instanceID string, devices []domain.Mediated) error {
	if err := m.Remove(instanceID, devices); err != nil {
		return err
	}
	for _, device := range devices {
		if m.exists(device) {
			continue
		}
		kind := driver.KindInternal
		err := m.write(filepath.Join(m.typeDir(device), "create"), device.UUID)
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EUSERS) {
			kind = driver.KindExhausted
		}
		if err != nil {
			return driver.Errorf(kind, "create a mediated device of type %s on %s for instance %s: %v", device.Type,
				device.Parent, instanceID, err)
		}
	}
	return nil
}

// Remove removes the devices of an instance that are not in keep. Its guest must not run.
func (m Bus) Remove(instanceID string, keep []domain.Mediated) error {
	dir := filepath.Join(m.sysfs, "bus", "mdev", "devices")
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	prefix := domain.MediatedPrefix(instanceID)
	for _, entry := range entries {
		kept := func(device domain.Mediated) bool { return device.UUID == entry.Name() && m.exists(device) }
		if strings.HasPrefix(entry.Name(), prefix) && !slices.ContainsFunc(keep, kept) {
			err = errors.Join(err, m.write(filepath.Join(dir, entry.Name(), "remove"), "1"))
		}
	}
	if err != nil {
		return driver.Errorf(driver.KindInternal, "remove the mediated devices of instance %s: %v", instanceID, err)
	}
	return nil
}

func (m Bus) typeDir(device domain.Mediated) string {
	return filepath.Join(m.sysfs, "bus", "pci", "devices", device.Parent, "mdev_supported_types", device.Type)
}

// exists reports whether the device is there with its parent and type.
func (m Bus) exists(device domain.Mediated) bool {
	_, err := os.Stat(filepath.Join(m.typeDir(device), "devices", device.UUID))
	return err == nil
}
