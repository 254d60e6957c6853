package testbmc

import (
	"cmp"
	"fmt"
	"maps"
)

const (
	system   = "/redfish/v1/Systems/1"
	settings = system + "/Settings"
	manager  = "/redfish/v1/Managers/1"
	task     = "/redfish/v1/TaskService/Tasks/1"

	resetAction  = "ComputerSystem.Reset"
	insertAction = "VirtualMedia.InsertMedia"
	ejectAction  = "VirtualMedia.EjectMedia"
	importAction = "OemManager.ImportSystemConfiguration"
)

// Hardware is what a BMC says of its machine, which has one storage controller.
type Hardware struct {
	CPUs, MemoryMiB int
	Drives          []string // the state of each; the first has DiskSerial
	DriveGiB        int      // of each; DiskGiB if 0
	Volumes         []Volume
}

// Volume is a volume of the controller.
type Volume struct {
	RAIDType  string
	GiB       int
	Drives    []int // indexes
	Backlinks bool  // the drives link to the volume, and not the reverse
}

type object = map[string]any

func link(path string) object { return object{"@odata.id": path} }

func collection(members ...object) object {
	return object{"Members": members, "Members@odata.count": len(members)}
}

func actions(path string, names ...string) object {
	all := object{}
	for _, name := range names {
		all["#"+name] = object{"target": path + "/Actions/" + name}
	}
	return all
}

func (b *BMC) resources() map[string]object {
	power := "Off"
	if b.machine.Running() {
		power = "On"
	}
	all := map[string]object{
		"/redfish/v1/":        {"RedfishVersion": "1.15.0", "Systems": link("/redfish/v1/Systems")},
		"/redfish/v1/Systems": collection(link(system)),
		system: {"Id": "1", "UUID": b.uuid, "Manufacturer": b.manufacturer, "Model": "Machine", "PowerState": power,
			"ProcessorSummary":   object{"Count": 1, "LogicalProcessorCount": b.hardware.CPUs, "Model": "qemu64"},
			"MemorySummary":      object{"TotalSystemMemoryGiB": float64(b.hardware.MemoryMiB) / 1024},
			"EthernetInterfaces": link(system + "/EthernetInterfaces"), "Storage": link(system + "/Storage"),
			"Links":   object{cmp.Or(b.managerLink, "ManagedBy"): []object{link(manager)}},
			"Actions": actions(system, resetAction)},
		system + "/EthernetInterfaces":   collection(link(system + "/EthernetInterfaces/1")),
		system + "/EthernetInterfaces/1": {"MACAddress": b.mac},
		system + "/Storage":              collection(),
		manager:                          {"Id": "1", "FirmwareVersion": b.firmware},
	}
	if power == "On" || !b.blindWhileOff {
		b.addStorage(all)
	}
	b.addMedia(all)
	b.addBoot(all)
	return all
}

func (b *BMC) addStorage(all map[string]object) {
	const controller = system + "/Storage/1"
	var drives, volumes []object
	for i, state := range b.hardware.Drives {
		path := fmt.Sprint(controller, "/Drives/", i)
		all[path] = object{"Id": fmt.Sprint("Bay", i), "CapacityBytes": cmp.Or(b.hardware.DriveGiB, DiskGiB) << 30,
			"Status": object{"State": state}}
		if i == 0 {
			all[path]["SerialNumber"] = DiskSerial
		}
		drives = append(drives, link(path))
	}
	for i, v := range b.hardware.Volumes {
		path := fmt.Sprint(controller, "/Volumes/", i)
		var members []object
		for _, index := range v.Drives {
			if v.Backlinks {
				all[fmt.Sprint(controller, "/Drives/", index)]["Links"] = object{"Volumes": []object{link(path)}}
			} else {
				members = append(members, drives[index])
			}
		}
		all[path] = object{"CapacityBytes": v.GiB << 30, "RAIDType": v.RAIDType, "Links": object{"Drives": members}}
		volumes = append(volumes, link(path))
	}
	all[system+"/Storage"] = collection(link(controller))
	all[controller] = object{"Id": "RAID", "Drives": drives, "Volumes": link(controller + "/Volumes")}
	all[controller+"/Volumes"] = collection(volumes...)
}

func (b *BMC) driveOwner() string {
	if b.drivesAtSystem {
		return system
	}
	return manager
}

// drive returns the path of the virtual drive that works.
func (b *BMC) drive() string { return b.driveOwner() + "/VirtualMedia/CD" }

func (b *BMC) addMedia(all map[string]object) {
	media, drive := b.driveOwner()+"/VirtualMedia", b.drive()
	all[b.driveOwner()]["VirtualMedia"] = link(media)
	all[media] = collection(link(drive))
	all[drive] = object{"MediaTypes": []string{"CD", "DVD"}, "Inserted": b.image != "", "Image": b.image}
	if !b.patchMedia {
		all[drive]["Actions"] = actions(drive, insertAction, ejectAction)
	}
	if b.consoleDrives {
		all[media] = collection(link(media+"/0"), link(media+"/1"), link(drive))
		all[media+"/0"] = object{"MediaTypes": []string{"DVD"}, "Actions": actions(media+"/0", insertAction)}
		all[media+"/1"] = object{"MediaTypes": []string{"CD"}, "Inserted": true, "Image": "console.iso"}
	}
}

func (b *BMC) addBoot(all map[string]object) {
	boot := maps.Clone(b.boot)
	boot[target+"@Redfish.AllowableValues"] = []string{"None", "Cd", "UsbCd", "Hdd"}
	if b.onlyOnce {
		boot[enabled+"@Redfish.AllowableValues"] = []string{"Once", "Disabled"}
	}
	all[system]["Boot"] = boot
	if len(b.inSettings) > 0 {
		writable := object{}
		for _, name := range b.inSettings {
			writable[name] = boot[name]
		}
		all[settings] = object{"Boot": writable}
		all[system]["@Redfish.Settings"] = object{"SettingsObject": link(settings)}
	}
	if b.cdTarget == dellCD {
		all[manager]["Actions"] = object{"Oem": actions(manager, importAction)}
		all[task] = object{"TaskState": "Completed", "TaskStatus": "OK"}
		maps.Copy(all[task], b.taskFailure)
		if b.pending != nil {
			all[task]["TaskState"] = "Running"
		}
	}
}
