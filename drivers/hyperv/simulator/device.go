package simulator

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"uuid"
)

func (h *Host) addResources(c *call) error {
	return h.addEach(c, "Resource", settingsClass, resourceClass, func(e *edit, _, given *object) (*object, error) {
		return e.add(given)
	})
}

func (h *Host) modifyResources(c *call) error {
	return h.modifyEach(c, "Resource", resourceClass, (*edit).modify)
}

func (h *Host) removeResources(c *call) error {
	return h.removeEach(c, "Resource", resourceClass, (*edit).remove)
}

func (e *edit) add(given *object) (*object, error) {
	k := given.kind()
	if k == nil || k.class != given.class.name || k.resourceType != given.number("ResourceType") {
		return nil, violation{invalid("%s has no ResourceType %d with the ResourceSubType %q", given.class.name,
			given.number("ResourceType"), given.text("ResourceSubType"))}
	}
	if len(e.config.all(k)) >= k.limit {
		return nil, invalid("the VM cannot have another %s", k.subType)
	}
	id, err := e.place(k, given)
	if err != nil {
		return nil, err
	}
	if search(e.config, func(o *object) bool { return o.id() == id }) != nil {
		return nil, invalid("the place of the %s is taken", k.subType)
	}
	delete(given.props, "InstanceID")
	if k == physicalDrive { // it can be named only later
		delete(given.props, "ElementName")
	}
	o := e.h.newDevice(k, id, given.props)
	if err := e.checkPlug(o); err != nil {
		return nil, err
	}
	e.config = append(e.config, o)
	if sourceType := map[*kind]int{diskDrive: 1, physicalDrive: 1, dvdDrive: 1, adapter: 2}[k]; sourceType != 0 &&
		e.config.secondGeneration() {
		source := e.h.newObject(bootSourceClass, props{
			"InstanceID": id + bootSourceSuffix, "BootSourceType": sourceType,
		})
		e.config = append(e.config, source)
		e.config[0].set(props{"BootSourceOrder": append(e.config[0].texts("BootSourceOrder"), source.reference())})
	}
	return o, e.check(o, true)
}

// place returns the InstanceID of a new device, which is the same for all devices in one place.
func (e *edit) place(k *kind, given *object) (string, error) {
	if k.parents == nil {
		guid := given.first("VirtualSystemIdentifiers")
		if _, err := uuid.Parse(guid); guid != "" && (err != nil || guid[0] != '{') {
			return "", invalid("invalid VirtualSystemIdentifiers %q", guid)
		}
		if k == scsiController {
			return e.config[0].id() + `\` + newGUID() + `\0`, nil
		}
		return e.config[0].id() + `\` + newGUID(), nil
	}
	parent := e.config.at(given.text("Parent"))
	if parent == nil || !slices.Contains(k.parents, parent.kind()) {
		return "", invalid("invalid Parent %q of a %s", given.text("Parent"), k.subType)
	}
	given.props["Parent"] = parent.reference()
	switch k {
	case connection:
		return parent.id() + `\C`, nil
	case hardDisk, dvd:
		return strings.TrimSuffix(parent.id(), guessDriveSuffix) + guessDiskSuffix, nil
	}
	slot, err := strconv.Atoi(given.text("AddressOnParent"))
	if err != nil || slot < 0 || slot > 63 || slot > 1 && parent.kind() == ideController {
		return "", invalid("invalid AddressOnParent %q", given.text("AddressOnParent"))
	}
	if k == dvdDrive && parent.kind() == scsiController && !e.config.secondGeneration() {
		return "", invalid("generation 1 has DVD drives only on IDE")
	}
	return parent.id() + `\` + strconv.Itoa(slot) + guessDriveSuffix, nil
}

// checkPlug refuses to add, remove or replace a device if the VM's state does not allow it.
func (e *edit) checkPlug(o *object) error {
	k := o.kind()
	switch {
	case e.vm.state == off || k == connection || k == dvd || k == serialPort:
		return nil
	case e.vm.state == saved:
		return refuse(guessSavedHardware, "the VM is saved")
	case k == processor || k == scsiController || k == dvdDrive || e.config.onIDE(o),
		k == adapter && !e.config.secondGeneration(), k == memory && o.flag("DynamicMemoryEnabled"):
		return refuse(codeInvalidState, "the VM must be off to change a %s", k.subType)
	}
	return nil
}

func (e *edit) modify(o, given *object) error {
	k := o.kind()
	if !given.has("ResourceType", "ResourceSubType") {
		return unproven("a change of a device without its ResourceType and ResourceSubType")
	}
	if keyOf(given.text("Parent")) == keyOf(o.text("Parent")) {
		delete(given.props, "Parent")
	}
	if changes(o, given, "ResourceType", "ResourceSubType") {
		return violation{invalid("the type of a device cannot be changed")}
	}
	if changes(o, given, "Parent", "AddressOnParent") {
		return notSimulated("moving a device")
	}
	_, replaced := given.props["HostResource"]
	if k != hardDisk || replaced {
		if err := e.checkPlug(o); err != nil {
			return err
		}
	}
	o.set(given.props)
	if err := e.check(o, replaced); err != nil {
		return err
	}
	if k == serialPort && !e.vm.serialTried {
		if e.vm.serialTried = true; e.h.coin() {
			return failure(unspecified, "the serial port could not be changed")
		}
	}
	return nil
}

var macAddress = regexp.MustCompile(`^[[:xdigit:]]{12}$`)

// check validates a new or changed device, and with attach also its HostResource.
func (e *edit) check(o *object, attach bool) error {
	switch k, resource := o.kind(), o.first("HostResource"); {
	case k == serialPort:
		if pipe := o.first("Connection"); pipe != "" && !strings.HasPrefix(pipe, `\\.\pipe\`) {
			return refuse(guessBadPipe, "%q is not a named pipe", pipe)
		}
	case k == adapter && !macAddress.MatchString(o.text("Address")):
		return invalid("invalid Address %q", o.text("Address"))
	case k == connection && o.number("EnabledState") != 2 && o.number("EnabledState") != 3:
		return invalid("invalid EnabledState")
	case !attach:
	case k == connection && resource != "":
		found, _ := e.h.find(resource)
		if found == nil || found.class.name != switchClass {
			return invalid("%q is not a switch", resource)
		}
		o.set(props{"HostResource": []string{found.reference()}, "LastKnownSwitchName": found.name()})
	case k == physicalDrive:
		disk, err := e.h.physicalDisk(e.vm, o)
		if err != nil {
			return err
		}
		o.set(props{"HostResource": []string{disk.reference()}, "lun": disk.text("lun")})
	case k == hardDisk || k == dvd:
		files, err := e.h.filesOf(e.config, o)
		if err != nil {
			return err
		}
		e.attached = append(e.attached, files[0].info)
	}
	return nil
}

func (e *edit) remove(o *object) error {
	if o.kind().limit == 0 {
		return invalid("a %s cannot be removed", o.kind().subType)
	}
	if err := e.checkPlug(o); err != nil {
		return err
	}
	child := search(e.config, func(other *object) bool { return keyOf(other.text("Parent")) == o.key })
	if child != nil && o.kind() != adapter {
		return refuse(guessDriveNotEmpty, "the %s is not empty", o.kind().subType)
	}
	return e.drop(o)
}
