package simulator

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const (
	targetClass  = "MSFT_iSCSITarget"
	portalClass  = "MSFT_iSCSITargetPortal"
	sessionClass = "MSFT_iSCSISession"
	iscsiPort    = 3260
	anyLUNs      = 32
)

// Errors of the iSCSI initiator.
const (
	connectionFailed     wmi.Code = 0xEFFF0003
	authenticationFailed wmi.Code = 0xEFFF0009
	targetExists         wmi.Code = 0xEFFF0018
	invalidSession       wmi.Code = 0xEFFF001C
	targetNotFound       wmi.Code = 0xEFFF0029
	alreadyLoggedIn      wmi.Code = 0xEFFF003F
	sessionBusy          wmi.Code = 0xEFFF0040
)

type target struct {
	portals      []string
	user, secret string
	luns         []int
}

// AddTarget makes an iSCSI target reachable at a portal, HOST or HOST:PORT. A target with a user
// requires CHAP. Another call for the same target adds the portal and the LUNs.
func (h *Host) AddTarget(portal, iqn, user, secret string, luns ...int) {
	if _, _, err := net.SplitHostPort(portal); err != nil {
		portal = net.JoinHostPort(portal, strconv.Itoa(iscsiPort))
	}
	h.locked(func() {
		iqn = strings.ToLower(iqn)
		t := cmp.Or(h.targets[iqn], &target{})
		h.targets[iqn] = &target{append(t.portals, portal), user, secret, append(t.luns, luns...)}
	})
}

// Sessions returns the sorted names of the iSCSI targets that the host is logged in to.
func (h *Host) Sessions() (iqns []string) {
	h.locked(func() {
		for _, session := range h.stored(sessionClass, "", "") {
			iqns = append(iqns, session.text("TargetNodeAddress"))
		}
	})
	slices.Sort(iqns)
	return iqns
}

// CutStorage ends the connections of all iSCSI sessions and SMB mappings for good. Windows still lists
// them, but not the sessions' disks.
func (h *Host) CutStorage() {
	const unavailable = 6
	h.locked(func() {
		for _, session := range h.stored(sessionClass, "", "") {
			session.set(props{"IsConnected": false, "iqn": ""})
		}
		h.unstore(func(o *object) bool { return o.text("iqn") != "" })
		for _, mapping := range h.stored(mappingClass, "", "") {
			mapping.set(props{"Status": unavailable, "unc": ""})
		}
	})
}

// stored returns the objects of a class in h.storage whose property has a value.
func (h *Host) stored(class, property, value string) []*object {
	return filter(h.storage, func(o *object) bool { return o.class.name == class && o.text(property) == value })
}

// store adds an object to h.storage unless it has one with that path, and returns the stored one.
func (h *Host) store(class string, values props) *object {
	o := h.newObject(class, values)
	if found := config(h.storage).at(string(o.path)); found != nil {
		return found
	}
	h.storage = append(h.storage, o)
	return o
}

func (h *Host) unstore(match func(*object) bool) { h.storage = slices.DeleteFunc(h.storage, match) }

func embedded(o *object) wmi.Object {
	out := o.refresh().export(nil)
	out.Path = ""
	return out
}

func portalOf(c *call) string {
	port := cmp.Or(c.number("TargetPortalPortNumber"), iscsiPort)
	return net.JoinHostPort(c.text("TargetPortalAddress"), fmt.Sprint(port))
}

func (h *Host) discover(iqn string) {
	h.store(targetClass, props{"NodeAddress": iqn}).live = func(p props) {
		p["IsConnected"] = h.stored(sessionClass, "iqn", iqn) != nil
	}
}

func (h *Host) addStaticTarget(iqn string) error {
	if h.stored(targetClass, "NodeAddress", iqn) != nil {
		return comError(targetExists, "the target exists already")
	}
	h.discover(iqn)
	return nil
}

// sendTargets discovers the targets of a portal.
func (h *Host) sendTargets(portal string) error {
	if h.config.DiscoveryCHAP {
		return comError(authenticationFailed, "authentication failure")
	}
	reachable := h.config.AnyStorage
	for iqn, t := range h.targets {
		if slices.Contains(t.portals, portal) {
			reachable = true
			h.discover(iqn)
		}
	}
	if !reachable {
		return comError(connectionFailed, "connection failed")
	}
	return nil
}

func (h *Host) updatePortal(c *call) error { return h.sendTargets(c.target.text("portal")) }

func (h *Host) addPortal(c *call) error {
	if h.stored(portalClass, "portal", portalOf(c)) != nil {
		return unproven("adding a portal twice")
	}
	if err := h.sendTargets(portalOf(c)); err != nil {
		return err
	}
	c.out["CreatedTargetPortal"] = embedded(h.store(portalClass, props{
		"portal":                 portalOf(c),
		"TargetPortalAddress":    c.text("TargetPortalAddress"),
		"TargetPortalPortNumber": cmp.Or(c.number("TargetPortalPortNumber"), iscsiPort),
	}))
	return nil
}

func (h *Host) logIn(c *call) error {
	iqn, method := strings.ToLower(c.text("NodeAddress")), cmp.Or(c.text("AuthenticationType"), "NONE")
	t := h.targets[iqn]
	if t == nil && h.config.AnyStorage {
		h.discover(iqn)
	}
	switch {
	case method != "NONE" && method != "ONEWAYCHAP":
		return violation{comError(invalidArguments, "invalid AuthenticationType %q", method)}
	case h.stored(targetClass, "NodeAddress", iqn) == nil:
		return comError(targetNotFound, "the target name is not found")
	case h.stored(sessionClass, "iqn", iqn) != nil:
		return comError(alreadyLoggedIn, "the target has a session already")
	case t == nil:
	case c.text("TargetPortalAddress") != "" && !slices.Contains(t.portals, portalOf(c)):
		return comError(connectionFailed, "connection failed")
	case t.user != "" && (method == "NONE" || c.text("ChapUsername") != t.user || c.text("ChapSecret") != t.secret):
		return comError(authenticationFailed, "authentication failure")
	}
	c.out["CreatediSCSISession"] = embedded(h.store(sessionClass, props{
		"SessionIdentifier": strings.ToLower(newGUID()), "TargetNodeAddress": iqn, "IsConnected": true, "iqn": iqn,
	}))
	return nil
}

func (h *Host) logOut(c *call) error {
	iqn, id := c.target.text("NodeAddress"), c.text("SessionIdentifier")
	session := search(h.stored(sessionClass, "TargetNodeAddress", iqn), func(o *object) bool {
		return id == "" || id == o.text("SessionIdentifier")
	})
	if session == nil {
		return comError(invalidSession, "invalid session")
	}
	for _, v := range filter(h.vms, (*vm).active) {
		for _, drive := range v.config.all(physicalDrive) {
			if strings.HasPrefix(drive.text("lun"), iqn+"/") {
				return comError(sessionBusy, "a device of the session is in use")
			}
		}
	}
	h.unstore(func(o *object) bool { return o == session || (session.flag("IsConnected") && o.text("iqn") == iqn) })
	return nil
}

// rescan adds the disks of new LUNs. Their numbers are never used again.
func (h *Host) rescan(*call) error {
	for _, session := range h.stored(sessionClass, "", "") {
		if !session.flag("IsConnected") {
			continue
		}
		iqn := session.text("iqn")
		var luns []int
		if t := h.targets[iqn]; t != nil {
			luns = t.luns
		} else {
			for lun := range anyLUNs {
				luns = append(luns, lun)
			}
		}
		for _, lun := range luns {
			name := fmt.Sprint(iqn, "/", lun)
			if h.stored("MSFT_Disk", "lun", name) != nil {
				continue
			}
			h.lastDisk++
			device := fmt.Sprint(`\\.\PHYSICALDRIVE`, h.lastDisk)
			h.store("Win32_DiskDrive", props{
				"DeviceID": device, "Index": h.lastDisk, "SCSILogicalUnit": lun, "Size": 1 << 30, "iqn": iqn,
			})
			h.setOffline(h.store("MSFT_Disk", props{
				"ObjectId": newGUID(), "UniqueId": name, "Number": h.lastDisk, "Path": device, "Size": 1 << 30,
				"IsReadOnly": false, "iqn": iqn, "lun": name,
			}), h.config.NewDiskPolicy != 1)
		}
	}
	return nil
}

func (h *Host) setOnline(c *call) error {
	h.setOffline(c.target, c.method == "Offline")
	return nil
}

// setOffline also adds or removes the disk's Msvm_DiskDrive, which only an offline disk has.
func (h *Host) setOffline(disk *object, offline bool) {
	drive := h.store("Msvm_DiskDrive", props{
		"DeviceID":    fmt.Sprint(`Microsoft:353B3BE8-310C-4cf4-839E-4E1B14616136\`, disk.number("Number")),
		"DriveNumber": disk.number("Number"), "iqn": disk.text("iqn"), "lun": disk.text("lun"),
	})
	if disk.props["IsOffline"] = offline; !offline {
		h.unstore(func(o *object) bool { return o == drive })
	}
}

func (h *Host) storageSetting(c *call) error {
	setting := h.newObject("MSFT_StorageSetting", props{"NewDiskPolicy": h.config.NewDiskPolicy})
	c.out["StorageSetting"] = embedded(setting)
	return nil
}

// physicalDisk returns the Msvm_DiskDrive of a VM's physical drive, if the VM can use it.
func (h *Host) physicalDisk(v *vm, drive *object) (*object, error) {
	disk := config(h.storage).at(drive.first("HostResource"))
	if disk == nil || disk.class.name != "Msvm_DiskDrive" {
		return nil, failure(fileNotFound, "the physical disk %q is missing or online", drive.first("HostResource"))
	}
	for _, other := range filter(h.vms, func(other *vm) bool { return other.id != v.id }) {
		for _, o := range other.config.all(physicalDrive) {
			if keyOf(o.first("HostResource")) == disk.key {
				return nil, failure(sharingViolation, "the physical disk belongs to another VM")
			}
		}
	}
	return disk, nil
}
