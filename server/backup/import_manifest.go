package backup

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// Limits of an import.
const (
	maxImportedDisk = 64 << 40 // bytes
	maxProperties   = 128
	maxPropertyText = 255
	maxInterfaces   = 32
	// VariablesSize is the size in bytes of the UEFI variables of OVMF's 4 MiB builds, which hosts have. With a
	// file of another size a guest would not start.
	VariablesSize = 528 << 10
)

var (
	// hardwareProperty selects the image properties that describe a guest. Others say where an image came from,
	// or name further images.
	hardwareProperty = lazyregexp.New(`^(hw_[a-z0-9_]+|os_(type|distro|version|secure_boot|admin_user|` +
		`require_quiesce|shutdown_timeout)|architecture|img_config_drive)$`)
	x86MachineType = lazyregexp.New(`^(pc|q35)(-[a-z0-9._-]{1,60})?$`)
)

// IsHardwareProperty reports whether an import keeps an image property.
func IsHardwareProperty(name string) bool { return hardwareProperty.MatchString(name) }

// acceptManifest returns the part of a user's manifest that an import follows. The copier trusts a manifest as one
// that a server has written, so this copies only fields that a user may also choose for a new instance.
func acceptManifest(req *api.ImportRequest) (*target.Manifest, error) {
	var given target.Manifest
	if err := body.Unmarshal(req.Manifest, &given); err != nil {
		return nil, invalid("invalid manifest: %.200s", err.Error())
	}
	if len(given.UEFIVariables)+len(given.TPMState)+len(given.TPMKey) > 0 {
		return nil, invalid("the manifest has firmware state (want UEFI variables in the finish, and no TPM state)")
	}
	old := &given.Instance
	if old.MachineType != "" && !x86MachineType.MatchString(old.MachineType) {
		return nil, invalid("invalid machine type %.80q (want one of x86, such as pc or pc-q35-7.2)", old.MachineType)
	}
	m := &target.Manifest{Instance: target.Instance{Name: old.Name, Hostname: old.Hostname,
		Description: old.Description, MachineType: old.MachineType, Metadata: old.Metadata, Tags: old.Tags,
		UserData: old.UserData, ConfigDrive: old.ConfigDrive,
		Flavor: target.Flavor{Name: old.Flavor.Name, VCPUs: old.Flavor.VCPUs, MemoryMiB: old.Flavor.MemoryMiB}}}
	var err error
	m.Instance.ImageProperties, err = acceptProperties(old.ImageProperties)
	if err != nil {
		return nil, err
	}
	m.Disks, err = acceptDisks(given.Disks)
	if err != nil {
		return nil, err
	}
	m.Ports, err = acceptPorts(given.Ports, req.Networks)
	return m, err
}

func acceptProperties(given map[string]string) (map[string]string, error) {
	properties := map[string]string{}
	for name, value := range given {
		if !IsHardwareProperty(name) {
			continue
		}
		if len(name) > maxPropertyText || len(value) > maxPropertyText || len(properties) == maxProperties {
			return nil, invalid("the image properties are too large (want at most %d, with %d bytes in a name or "+
				"value)", maxProperties, maxPropertyText)
		}
		properties[name] = value
	}
	for _, name := range []string{"hw_architecture", "architecture"} {
		switch strings.ToLower(properties[name]) {
		case "", "x86_64", "amd64", "i686", "i386":
		default:
			return nil, invalid("the machine has the architecture %q (want x86)", properties[name])
		}
	}
	return properties, nil
}

func acceptDisks(given []target.Disk) (disks []target.Disk, err error) {
	if len(given) == 0 || len(given) > target.MaxDisks {
		return nil, invalid("the manifest has %d disks (want 1 to %d)", len(given), target.MaxDisks)
	}
	for i, d := range given {
		if d.Size < 1 || d.Size > maxImportedDisk {
			return nil, invalid("disk %d has %d bytes (want 1 byte to %d TiB)", i, d.Size, maxImportedDisk>>40)
		}
		// The volumes go with the instance, so that an import that is given up leaves nothing.
		volume := &target.Volume{DeleteOnTermination: true}
		if d.Volume != nil {
			volume.Type = d.Volume.Type
		}
		disks = append(disks, target.Disk{Size: d.Size, Bus: d.Bus, BootIndex: d.BootIndex, CDROM: d.CDROM,
			Encrypted: d.Encrypted, Volume: volume})
	}
	disks[0].BootIndex = 0
	return disks, nil
}

func acceptPorts(given []target.Port, networks map[string]string) (ports []target.Port, err error) {
	if len(given) > maxInterfaces {
		return nil, invalid("the manifest has %d ports (want at most %d)", len(given), maxInterfaces)
	}
	for i, p := range given {
		if _, mapped := networks[p.NetworkName]; !mapped && p.NetworkID == "" {
			return nil, invalid("port %d has no network (want a network_id, or %.80q in networks)", i, p.NetworkName)
		}
		if p.MAC != "" {
			mac, err := net.ParseMAC(p.MAC)
			if err != nil || len(mac) != 6 || mac[0]&1 != 0 || bytes.Equal(mac, make([]byte, 6)) {
				return nil, invalid("invalid MAC address %.80q (want one of a single Ethernet interface)", p.MAC)
			}
			p.MAC = mac.String()
		}
		// A machine that had no filter gets the one of any new instance.
		if !p.PortSecurity {
			p.PortSecurity, p.SecurityGroups = true, []target.SecurityGroup{{Name: "default"}}
		}
		ports = append(ports, p)
	}
	return ports, nil
}

// fingerprintOf returns a hash of what an instance cannot change during its import. It leaves out what may differ
// between two reads of one machine, such as its metadata.
func fingerprintOf(m *target.Manifest, req *api.ImportRequest) string {
	var macs []string
	for _, p := range m.Ports {
		macs = append(macs, p.MAC)
	}
	// Maps are encoded in the order of their keys, and nothing here can fail.
	text, _ := json.Marshal([]any{m.Instance.Flavor, m.Instance.ImageProperties, m.Disks, macs, req.FlavorID,
		req.Networks, req.VolumeType, req.Zone, req.Origin})
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// checkVariables keeps a user from storing a file of any size on a host.
func checkVariables(packed []byte) error {
	var size int64
	plain, err := gzip.NewReader(bytes.NewReader(packed))
	if err == nil {
		size, err = io.Copy(io.Discard, io.LimitReader(plain, VariablesSize+1))
	}
	if err != nil || size != VariablesSize {
		return invalid("invalid UEFI variables (want a file of %d KiB, compressed with gzip)", VariablesSize>>10)
	}
	return nil
}
