package libvirt

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// kindLUKS is the kind of encrypted disks, whatever images_type says: qcow2 files with LUKS inside. The
// base image of a root disk stays in the clear, because guests share it. An encrypted image is never a base.
const kindLUKS = "luks"

// storageFor returns the storage that makes the new disks of an instance, and gives the keyring its key.
func (h *host) storageFor(spec *driver.InstanceSpec) *storage {
	if len(spec.Key) > 0 {
		h.keys.replace(domain.KeyPrefix(spec.InstanceID), domain.KeySecrets(spec))
	}
	return h.storage.withKind(h.kindFor(spec))
}

// kindFor returns the kind of an instance's new disks.
func (h *host) kindFor(spec *driver.InstanceSpec) string {
	if spec != nil && domain.Encrypted(spec) {
		return kindLUKS
	}
	return h.storage.kind
}

// inspect reads the header of the image for a new disk. It refuses an encrypted image, unless that comes with its key
// and the disk will be encrypted too.
func (s *storage) inspect(ctx context.Context, image *driver.Image) (*disktool.ImageInfo, error) {
	info, err := s.qemuImg.Inspect(ctx, image)
	switch keyed := len(image.Key) > 0; {
	case err != nil:
		return nil, err
	case info.Encrypted && !keyed:
		return nil, invalid("image %s is encrypted, and the cluster does not have its key", image.ID)
	case keyed && !info.Encrypted:
		return nil, invalid("image %s has a key, but its data is not encrypted", image.ID)
	case keyed && s.kind != kindLUKS:
		return nil, invalid("image %s is encrypted, and the disks of the instance would not be", image.ID)
	}
	return info, nil
}

// baseOf returns the base of a qcow2 disk that is made of an image. That is nil for an encrypted image: the
// disk is a copy with the instance's key, so that it outlives the image's key. image may be nil.
func baseOf(image *domain.Disk) *domain.Disk {
	if image == nil || image.Secret != "" {
		return nil
	}
	return image
}

// instanceKey returns the key of an instance, or nil. k may be nil.
func (k *keyring) instanceKey(id string) []byte {
	if k == nil {
		return nil
	}
	if secrets := k.find(domain.KeyPrefix(id)); len(secrets) > 0 {
		return secrets[0].Value
	}
	return nil
}

// encrypted reports whether the guest has encrypted local disks.
func (g *guest) encrypted() bool {
	return slices.ContainsFunc(g.disks, func(d guestDisk) bool { return d.encrypted })
}

// hasClearTPM reports whether the host has state of an instance's TPM that is not encrypted, as that
// of a guest which an earlier driver made. swtpm reads such state only without a key.
func (h *host) hasClearTPM(id string) bool { return h.hasTPMState(id, false) }

// hasTPMState reports whether the host has state of an instance's TPM that is, or is not, encrypted.
func (h *host) hasTPMState(id string, encrypted bool) bool {
	paths, _ := filepath.Glob(filepath.Join(h.cfg.TPMStateDir, id, "*", "*.permall")) // the pattern is valid
	return slices.ContainsFunc(paths, func(path string) bool {
		file, err := os.Open(path)
		if err != nil {
			return false
		}
		defer func() { _ = file.Close() }()
		// The header has two versions, its length, and flags in big-endian order.
		const flagEncrypted = 1
		var header [6]byte
		_, err = io.ReadFull(file, header[:])
		return err == nil && (header[5]&flagEncrypted != 0) == encrypted
	})
}
