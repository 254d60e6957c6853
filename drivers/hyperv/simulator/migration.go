package simulator

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Values of MigrationType.
const (
	migrateVM      = 32768
	migrateStaged  = 32770
	migrateStorage = 32771 // the VM and its storage
)

// Peer is the destination of live migrations: a *Host, or a *Client of one. Both hosts must see the
// same file system.
type Peer interface {
	receive(context.Context, *transfer) error
}

// AddPeer makes a host reachable as the DestinationHost name. It has no effect in the other direction.
func (h *Host) AddPeer(name string, peer Peer) {
	h.locked(func() { h.peers[strings.ToLower(name)] = peer })
}

var errNoPeer = failure(0x8007274C, "the destination host cannot be reached")

// listener returns the host's address for migrations. Nothing connects to it.
func (h *Host) listener() string {
	return fmt.Sprint("192.0.2.", 1+crc32.ChecksumIEEE([]byte(h.config.Name))%254)
}

// requirements is what a VM needs of a host.
type requirements struct {
	Vendor  string
	Version float64
}

// transfer is the message from the source of a migration to its destination.
type transfer struct {
	Needs     requirements
	Source    string
	ID        string
	Type      uint64
	Addresses []string
	Planned   string // GUID of the planned VM to use, or ""
	State     uint64
	Booted    bool
	Config    []wmi.Object
	Settings  props             // replace those of the VM
	Moves     map[string]string // new HostResources by InstanceID
}

func (h *Host) requirementsOf(v *vm) requirements {
	version, _ := strconv.ParseFloat(v.config[0].text("Version"), 64)
	return requirements{h.config.Vendor, version}
}

func (h *Host) lacks(r requirements) (reasons []string) {
	if r.Vendor != h.config.Vendor {
		reasons = append(reasons, "the processors are of another vendor")
	}
	if r.Version > float64(h.config.VMVersion) {
		reasons = append(reasons, "the configuration version of the VM is not supported")
	}
	return reasons
}

func (h *Host) getCompatibility(c *call) error {
	_, v, err := h.resolve(c.text("ComputerSystem"), systemClass)
	if err == nil && v == nil {
		err = violation{invalid("the host is not a VM")}
	}
	if err == nil {
		c.out["CompatibilityInfo"], err = json.Marshal(h.requirementsOf(v))
	}
	return err
}

func (h *Host) checkCompatibility(c *call) error {
	const incompatible = 32784
	var data []byte
	for _, b := range c.list("CompatibilityInfo") {
		data = append(data, byte(b.(uint64)))
	}
	var r requirements
	if err := json.Unmarshal(data, &r); err != nil {
		return invalid("invalid CompatibilityInfo")
	}
	var texts []string
	for _, reason := range h.lacks(r) {
		texts = append(texts, errorText(reason))
	}
	if texts == nil {
		return nil
	}
	c.out["Reasons"] = texts
	return refuse(incompatible, "the VM is not compatible")
}

func (h *Host) migrate(c *call) error {
	v, err := h.idleVM(c.text("ComputerSystem"), systemClass)
	if err != nil {
		return err
	}
	t, err := h.newTransfer(c, v)
	if err != nil {
		return err
	}
	if !h.migration {
		return refuse(codeInvalidState, "migration is disabled")
	}
	if len(v.checkpoints)+v.merges > 0 && t.Type != migrateStaged {
		return refuse(codeInvalidState, "the VM has checkpoints")
	}
	peer := h.peers[strings.ToLower(c.text("DestinationHost"))]
	j := &job{vm: v, activity: migrating, cancellable: true, delay: h.config.MigrationDelay, values: props{
		"VirtualSystemName": v.id, "DestinationHost": c.text("DestinationHost"), "MigrationType": t.Type,
		"JobType": map[uint64]int{migrateStaged: 300, migrateVM: 305, migrateStorage: 306}[t.Type],
	}}
	j.remote = func() error {
		if peer == nil {
			return errNoPeer
		}
		return peer.receive(h.ctx, t)
	}
	j.work = func() error {
		if t.Type == migrateStaged {
			return nil
		}
		for _, disk := range v.config.all(hardDisk) {
			if path, _, _ := h.localPath(disk.first("HostResource")); t.Moves[disk.id()] != "" {
				_ = os.Remove(path) // the VM has moved in any case
			}
		}
		h.setState(v, off)
		h.remove(v)
		return nil
	}
	return h.run(c, j)
}

func (h *Host) newTransfer(c *call, v *vm) (*transfer, error) {
	s, err := parseSettings(c.text("MigrationSettingData"), "Msvm_VirtualSystemMigrationSettingData")
	if err != nil {
		return nil, err
	}
	t := &transfer{
		Needs: h.requirementsOf(v), Source: h.config.Name, ID: v.id, Type: s.number("MigrationType"),
		Addresses: s.texts("DestinationIPAddressList"), Planned: s.text("DestinationPlannedVirtualSystemId"),
		State: v.state, Booted: v.booted, Config: v.config.raw(), Moves: map[string]string{},
	}
	if !slices.Contains([]uint64{migrateVM, migrateStaged, migrateStorage}, t.Type) {
		return nil, notSimulated("this MigrationType")
	}
	if text := c.text("NewSystemSettingData"); text != "" {
		given, err := parseSettings(text, settingsClass)
		if err != nil {
			return nil, err
		}
		if !strings.EqualFold(given.id(), v.config[0].id()) {
			return nil, violation{invalid("NewSystemSettingData has not the InstanceID of the VM")}
		}
		delete(given.props, "InstanceID")
		t.Settings = given.props
	}
	disks, err := parseAllSettings(c.texts("NewResourceSettingData"), storageClass)
	if err != nil {
		return nil, err
	}
	for _, given := range disks {
		disk := search(v.config.all(hardDisk), func(o *object) bool { return strings.EqualFold(o.id(), given.id()) })
		if disk == nil || t.Type != migrateStorage || given.first("HostResource") == "" {
			return nil, violation{invalid("%q is not a hard disk that this migration can move", given.id())}
		}
		for _, p := range disk.class.properties {
			if disk.has(p.name) && !given.has(p.name) {
				return nil, unproven("moving a disk without its " + p.name)
			}
		}
		t.Moves[disk.id()] = given.first("HostResource")
	}
	return t, nil
}

// admit is the destination's part of a migration. If it fails, a planned VM stays as it was.
func (h *Host) admit(t *transfer) error {
	planned := search(h.vms, func(v *vm) bool { return v.id == t.ID })
	switch reasons := h.lacks(t.Needs); {
	case !h.role || !h.migration:
		return failure(unspecified, "migration is disabled on the destination")
	case h.config.DeniesPeers:
		return failure(noAccess, "general access denied error")
	case t.Addresses != nil && !slices.Contains(t.Addresses, h.listener()):
		return errNoPeer
	case reasons != nil:
		return failure(unspecified, "%s", strings.Join(reasons, "; "))
	case planned != nil && (!planned.planned() || planned.job != nil || t.Planned == "" || t.Type == migrateStaged):
		return failure(unspecified, "the destination has a VM with this identifier")
	case t.Planned != "" && (planned == nil || !strings.EqualFold(t.Planned, t.ID)):
		return failure(unspecified, "the destination has no planned VM %s", t.Planned)
	}
	source := h.rename(t.Config, `\\`+t.Source+`\`, `\\`+h.config.Name+`\`)
	v := h.newVM(systemClass, t.ID, source.clone())
	if planned != nil {
		v.config, v.attached = planned.config.clone(), planned.attached
	}
	if planned == nil && t.Type != migrateStaged { // no source shows that they reach a planned VM
		v.config[0].set(t.Settings)
	}
	if err := h.reconnect(v.config); err != nil {
		return err
	}
	if t.Type == migrateStaged {
		v.config[0].props["VirtualSystemType"] = plannedType
		h.add(h.newVM(plannedClass, t.ID, v.config))
		return nil
	}
	for _, drive := range v.config.all(physicalDrive) {
		if before := source.at(string(drive.path)); before != nil {
			drive.props["lun"] = before.text("lun") // acquire compares it with the disk
		}
	}
	if err := h.realize(v, source, t); err != nil {
		return h.record("migration", err)
	}
	if planned != nil {
		h.remove(planned)
	}
	return nil
}

// reconnect connects the ports of an arriving VM to the switches of the same names.
func (h *Host) reconnect(c config) error {
	for _, port := range filter(c.all(connection), func(o *object) bool { return o.first("HostResource") != "" }) {
		name := port.text("LastKnownSwitchName")
		found := search(h.fixed, func(o *object) bool { return o.class.name == switchClass && o.name() == name })
		if found == nil {
			return failure(unspecified, "the destination has no switch %q", name)
		}
		port.set(props{"HostResource": []string{found.reference()}})
	}
	return nil
}

// realize copies the disks that move, and adds the VM in the state that it had at the source.
func (h *Host) realize(v *vm, source config, t *transfer) (err error) {
	for _, disk := range filter(v.config, func(o *object) bool { return t.Moves[o.id()] != "" }) {
		var content pages
		to := t.Moves[disk.id()]
		if content, err = readPages(source.at(string(disk.path)).first("HostResource")); err == nil {
			err = content.create(to)
		}
		if err != nil {
			return err
		}
		defer func() {
			if err != nil {
				_ = os.Remove(to)
			}
		}()
		if err = h.markSolid(to); err != nil {
			return err
		}
		f, _ := h.stat(to)
		v.attached = append(slices.Clip(v.attached), f.info)
		disk.set(props{"HostResource": []string{to}})
	}
	if v.open, err = h.acquire(v); err != nil {
		return err
	}
	v.config[0].props["VirtualSystemType"] = realizedType
	h.setState(v, t.State)
	h.add(v)
	if v.booted = t.Booted; v.active() && !v.booted {
		h.boot(v)
	}
	return nil
}
