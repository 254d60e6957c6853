package vmsource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// runner returns the output of a program.
type runner func(ctx context.Context, program string, args ...string) (string, error)

func runProgram(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("%s %s: %s", program, strings.Join(args, " "), bytes.TrimSpace(failed.Stderr))
	}
	if err != nil {
		return "", fmt.Errorf("%w (want to run on the guest's Proxmox host)", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// proxmoxReader converts the configuration of a guest of Proxmox VE.
type proxmoxReader struct {
	*Machine
	settings map[string]string
	run      runner
}

func readProxmox(ctx context.Context, file string, run runner) (*Machine, error) {
	id := stem(file)
	if _, err := strconv.ParseUint(id, 10, 32); err != nil {
		return nil, errors.New("the name has no id of a guest (want VMID.conf)")
	}
	text, err := readDescriptor(file)
	if err != nil {
		return nil, err
	}
	r := &proxmoxReader{Machine: newMachine("vm-" + id), settings: map[string]string{}, run: run}
	if err := r.parse(string(text)); err != nil {
		return nil, err
	}
	if r.settings["rootfs"] != "" {
		return nil, errors.New("it describes a container (want a virtual machine)")
	}
	r.Instance.Name = cmp.Or(r.settings["name"], r.Instance.Name)
	if err := cmp.Or(r.readSystem(), r.readSize(), r.readInterfaces()); err != nil {
		return nil, err
	}
	if err := r.readDisks(ctx); err != nil {
		return nil, err
	}
	if err := r.readFirmware(ctx); err != nil {
		return nil, err
	}
	r.readOtherDevices()
	r.running = func(ctx context.Context) (string, error) {
		status, err := run(ctx, "qm", "status", id)
		if err != nil || status == "status: stopped" {
			return "", err
		}
		return fmt.Sprintf("`qm status %s` says %q", id, status), nil
	}
	return r.Machine, nil
}

// parse reads the settings before the first section. The sections have snapshots and pending changes.
func (r *proxmoxReader) parse(text string) error {
	inSection := false
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		key, value, isSetting := strings.Cut(line, ":")
		switch {
		case strings.HasPrefix(line, "["):
			inSection = true
			name := strings.Trim(line, "[]")
			if !strings.EqualFold(name, "pending") && !strings.HasPrefix(name, "special:") {
				r.drop("the snapshot %.80q", name)
			}
		case inSection || line == "" || line[0] == '#':
		case !isSetting:
			return fmt.Errorf("invalid line %d (want KEY: VALUE)", i+1)
		default:
			r.settings[strings.TrimSpace(key)] = strings.TrimSpace(value)
		}
	}
	return nil
}

// options splits a setting such as "local:vm-1-disk-0,size=8G". A part without a name gets the name main.
func (r *proxmoxReader) options(key, main string) map[string]string {
	options := map[string]string{}
	for part := range strings.SplitSeq(r.settings[key], ",") {
		name, value, named := strings.Cut(strings.TrimSpace(part), "=")
		if !named {
			name, value = main, name
		}
		options[name] = value
	}
	return options
}

var numberedKey = lazyregexp.New(`^([a-z]+)([0-9]{1,3})$`)

// numbered returns the keys such as scsi0 of some kinds of device, in the order of the kinds and then the numbers.
func (r *proxmoxReader) numbered(kinds ...string) (keys []string) {
	for _, kind := range kinds {
		found := slices.DeleteFunc(slices.Collect(maps.Keys(r.settings)), func(key string) bool {
			return kindOf(key) != kind
		})
		slices.SortFunc(found, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
		keys = append(keys, found...)
	}
	return keys
}

// kindOf returns a key without its number, and "" for a key that has none.
func kindOf(key string) string {
	if parts := numberedKey().FindStringSubmatch(key); parts != nil {
		return parts[1]
	}
	return ""
}

func (r *proxmoxReader) readSystem() error {
	if err := checkArchitecture(r.settings["arch"]); err != nil {
		return err
	}
	if strings.HasPrefix(r.settings["ostype"], "w") { // win11, w2k8, wxp
		r.set("os_type", "windows")
	}
	if r.options("agent", "enabled")["enabled"] == "1" {
		r.set("hw_qemu_guest_agent", "yes")
	}
	return r.setMachineType(cmp.Or(r.options("machine", "type")["type"], "pc"))
}

func (r *proxmoxReader) readSize() (err error) {
	number := func(key, main string, otherwise int) int {
		text := cmp.Or(r.options(key, main)[main], strconv.Itoa(otherwise))
		n, invalid := strconv.ParseInt(text, 10, 32)
		if err == nil && (invalid != nil || n < 1) {
			err = fmt.Errorf("invalid %s %.40q (want a positive number)", key, text)
		}
		return int(n)
	}
	flavor := &r.Instance.Flavor
	flavor.VCPUs = number("vcpus", "", number("cores", "", 1)*number("sockets", "", 1))
	flavor.MemoryMiB = int64(number("memory", "current", 512))
	return err
}

func (r *proxmoxReader) readInterfaces() error {
	for _, key := range r.numbered("net") {
		options := r.options(key, "model")
		model, mac := options["model"], options["macaddr"]
		for name, value := range options {
			// The usual form is MODEL=MAC.
			if name != "macaddr" && strings.Count(value, ":") == 5 {
				model, mac = name, value
			}
		}
		network := cmp.Or(options["bridge"], key)
		if tag := options["tag"]; tag != "" {
			network += "." + tag
		}
		if err := r.AddInterface(network, mac, model); err != nil {
			return err
		}
		r.readAddresses("ipconfig" + strings.TrimPrefix(key, "net"))
	}
	return nil
}

// readAddresses gives the last port the static addresses that cloud-init configures.
func (r *proxmoxReader) readAddresses(key string) {
	port := &r.Ports[len(r.Ports)-1]
	for _, family := range []string{"ip", "ip6"} {
		if prefix, err := netip.ParsePrefix(r.options(key, "")[family]); err == nil {
			port.FixedIPs = append(port.FixedIPs, target.FixedIP{Address: prefix.Addr()})
		}
	}
}

func (r *proxmoxReader) readDisks(ctx context.Context) error {
	var keys []string
	for _, key := range r.numbered("ide", "scsi", "virtio", "sata") {
		if r.options(key, "file")["media"] == "cdrom" {
			r.note("The cdrom drive %s is left out.", key)
			continue
		}
		disk, err := r.diskOf(ctx, key)
		if err != nil {
			return err
		}
		disk.Bus = kindOf(key)
		if disk.Bus == "ide" && r.Instance.ImageProperties["hw_machine_type"] == "q35" { // it has only AHCI
			disk.Bus = "sata"
		}
		keys = append(keys, key)
		r.Disks = append(r.Disks, disk)
	}
	if slices.ContainsFunc(r.Disks, func(d *Disk) bool { return d.Bus == "scsi" }) {
		r.setModel("hw_scsi_model", "SCSI controller", scsiModels, cmp.Or(r.settings["scsihw"], "lsi"))
	}
	order := strings.Split(r.options("boot", "legacy")["order"], ";")
	for _, key := range append(order, r.settings["bootdisk"]) {
		if i := slices.Index(keys, key); i >= 0 {
			r.bootFrom(i)
			break
		}
	}
	return nil
}

func (r *proxmoxReader) diskOf(ctx context.Context, key string) (*Disk, error) {
	options := r.options(key, "file")
	volume := cmp.Or(options["file"], options["volume"])
	if volume == "" || volume[0] == '-' {
		return nil, fmt.Errorf("invalid %s %.80q (want STORAGE:VOLUME or a path)", key, r.settings[key])
	}
	place := volume
	if !strings.HasPrefix(volume, "/") {
		var err error
		place, err = r.run(ctx, "pvesm", "path", volume)
		if err != nil {
			return nil, err
		}
	}
	if strings.HasPrefix(place, "rbd:") {
		return &Disk{Name: volume, address: place}, nil
	}
	if !strings.HasPrefix(place, "/") {
		return nil, fmt.Errorf("%s is at %.80q (want a file, a block device or an RBD image)", key, place)
	}
	// As in Proxmox, the name decides and never the content.
	format := cmp.Or(options["format"], map[string]string{".qcow2": "qcow2", ".vmdk": "vmdk"}[path.Ext(volume)], "raw")
	return &Disk{Name: volume, path: place, format: format}, nil
}

func (r *proxmoxReader) readFirmware(ctx context.Context) (err error) {
	if r.settings["bios"] != "ovmf" {
		return nil
	}
	r.set("hw_firmware_type", "uefi")
	if r.settings["efidisk0"] == "" {
		return nil
	}
	if r.options("efidisk0", "file")["pre-enrolled-keys"] == "1" {
		r.set("os_secure_boot", "optional")
	}
	r.variables, err = r.diskOf(ctx, "efidisk0")
	return err
}

func (r *proxmoxReader) readOtherDevices() {
	for _, key := range r.numbered("hostpci", "usb", "parallel", "virtiofs") {
		if r.settings[key] != "spice" {
			r.drop("the device %s of the host", key)
		}
	}
	for _, key := range r.numbered("unused") {
		r.note("The detached disk %s is left out.", key)
	}
	if r.settings["tpmstate0"] != "" {
		r.addTPM(strings.TrimPrefix(cmp.Or(r.options("tpmstate0", "file")["version"], "v1.2"), "v"))
	}
	if r.settings["vmstate"] != "" {
		r.drop("the memory of the hibernated guest")
	}
}
