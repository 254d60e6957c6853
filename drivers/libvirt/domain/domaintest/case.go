// Package domaintest reads the golden cases of package domain, for its own tests and for those that
// give the cases to libvirt.
//
// A case is a file with a request, the line "---", and the expected result. The lines of a request:
//
//	flavor KEY=VALUE    an extra spec
//	image KEY=VALUE     an image property
//	rescue KEY=VALUE    a property of the rescue image; disk_format is its format
//	disks ROLE...       the disks, in place of a root disk
//	kernel              a direct boot with kernel and ramdisk
//	previous MODEL      the processor that the guest had
//	interface QUEUES    an interface whose tap has so many queues
//	volume JSON         fields of a driver.Volume, by default one on NBD that is not bootable
//	spec JSON           fields of driver.InstanceSpec
//	host JSON           fields of domain.Host
//	settings JSON       keys of the driver's configuration
package domaintest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Separator ends the request of a case.
const Separator = "---\n"

// Case is one golden file.
type Case struct {
	Name, Path      string
	Request, Result string
}

// Load returns the cases in a directory.
func Load(t testing.TB, dir string) []Case {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	var cases []Case
	for _, path := range paths {
		raw, err := os.ReadFile(path)
		require.NoError(t, err)
		c := Case{Name: strings.TrimSuffix(filepath.Base(path), ".txt"), Path: path}
		c.Request, c.Result, _ = strings.Cut(string(raw), Separator)
		cases = append(cases, c)
	}
	return cases
}

// Host returns the host of the golden files: Debian 12 under emulation.
func Host() *domain.Host {
	return &domain.Host{VirtType: "qemu", CacheMode: "none", Libvirt: 9_000_000,
		Machines: []string{"pc", "q35", "pc-i440fx-6.2", "pc-i440fx-7.2", "pc-q35-6.2", "pc-q35-7.2"},
		UEFI:     []string{"pc", "q35"}, SecureBoot: true, TPMVersions: []string{"1.2", "2.0"}, SPICE: true}
}

// Plan returns the plan of a request, with its files in dir. It changes a copy of host.
func Plan(t testing.TB, request string, host *domain.Host, dir string) *domain.Plan {
	t.Helper()
	p := &domain.Plan{Name: "guest", Dir: dir, SocketDir: dir, Settings: &domain.Settings{}, Spec: &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: "11111111-2222-4333-8444-555555555555"},
		Hostname:    "guest", VCPUs: 4, MemoryMiB: 512,
		ExtraSpecs: map[string]string{}, ImageProperties: map[string]string{},
	}}
	raw, err := json.Marshal(host)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(raw, &p.Host))
	for line := range strings.Lines("disks root\n" + request) {
		require.NoError(t, apply(p, strings.TrimSpace(line)), line)
	}
	p.Settings.SetDefaults()
	require.NoError(t, p.Settings.Check(p.Host.VirtType))
	return p
}

func apply(p *domain.Plan, line string) error {
	kind, rest, _ := strings.Cut(line, " ")
	key, value, _ := strings.Cut(rest, "=")
	decoder := json.NewDecoder(strings.NewReader(rest))
	decoder.DisallowUnknownFields()
	switch kind {
	case "", "#":
	case "key":
		p.Spec.Key = []byte(rest)
	case "encrypt": // the disks so far
		for i := range p.Disks {
			p.Disks[i].Format, p.Disks[i].Secret = "qcow2", domain.DiskSecret(p.Spec.InstanceID)
		}
	case "flavor":
		p.Spec.ExtraSpecs[key] = value
	case "image":
		p.Spec.ImageProperties[key] = value
	case "rescue":
		if p.Rescue == nil {
			p.Rescue = &driver.Image{Properties: map[string]string{}}
		}
		p.Rescue.Properties[key] = value
		p.Rescue.DiskFormat = p.Rescue.Properties["disk_format"]
	case "disks":
		p.Disks = nil
		for role := range strings.FieldsSeq(rest) {
			p.Disks = append(p.Disks, domain.Disk{Role: domain.Role(role), Path: p.Dir + "/" + role, Format: "raw"})
		}
	case "previous":
		p.PreviousCPU = rest
	case "kernel":
		p.Kernel, p.Ramdisk = p.Dir+"/kernel", p.Dir+"/ramdisk"
	case "interface":
		queues, err := strconv.Atoi(rest)
		n := len(p.Spec.Interfaces)
		p.Spec.Interfaces = append(p.Spec.Interfaces, driver.Interface{ID: fmt.Sprint("port", n), MTU: 1450,
			MAC: fmt.Sprintf("fa:16:3e:00:00:%02x", n),
			Tap: &driver.TapInterface{Device: fmt.Sprint("tap", n), Queues: queues}})
		return err
	case "volume":
		id := fmt.Sprint("v", len(p.Spec.Volumes))
		v := driver.Volume{ID: id, BootIndex: -1}
		err := decoder.Decode(&v)
		if v.Kind() == "" {
			v.NBD = &driver.NBDVolume{Socket: "/run/" + id, Export: id}
		}
		p.Spec.Volumes = append(p.Spec.Volumes, v)
		return errors.Join(err, v.Validate())
	case "spec":
		return decoder.Decode(p.Spec)
	case "host":
		return decoder.Decode(p.Host)
	case "settings":
		return decoder.Decode(p.Settings)
	default:
		return fmt.Errorf("unknown kind of line %q", kind)
	}
	return nil
}
