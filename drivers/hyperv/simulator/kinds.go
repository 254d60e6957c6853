package simulator

import (
	"fmt"
	"slices"
)

const (
	resourceClass   = "CIM_ResourceAllocationSettingData"
	deviceClass     = "Msvm_ResourceAllocationSettingData"
	storageClass    = "Msvm_StorageAllocationSettingData"
	switchClass     = "Msvm_VirtualEthernetSwitch"
	bootSourceClass = "Msvm_BootSourceSettingData"

	bootSourceSuffix = `\B`
	subTypePrefix    = "Microsoft:Hyper-V:"
)

// kind is a ResourceSubType.
type kind struct {
	class        string
	resourceType uint64
	subType      string
	limit        int     // how many a VM can have; 0 for a kind that cannot be added or removed
	parents      []*kind // the kinds that its Parent can have
	defaults     props
}

var (
	processor = &kind{"Msvm_ProcessorSettingData", 3, "Processor", 0, nil, props{
		"VirtualQuantity": 1, "Reservation": 0, "Limit": 100000, "Weight": 100, "LimitProcessorFeatures": false,
	}}
	memory = &kind{"Msvm_MemorySettingData", 4, "Memory", 0, nil, props{
		"VirtualQuantity": 1024, "Reservation": 512, "Limit": 1 << 20, "DynamicMemoryEnabled": false,
	}}
	serialPort     = &kind{"Msvm_SerialPortSettingData", 21, "Serial Port", 0, nil, props{"Connection": []string{""}}}
	ideController  = &kind{deviceClass, 5, "Emulated IDE Controller", 0, nil, nil}
	scsiController = &kind{deviceClass, 6, "Synthetic SCSI Controller", 4, nil, nil}
	controllers    = []*kind{ideController, scsiController}
	diskDrive      = &kind{deviceClass, 17, "Synthetic Disk Drive", 260, controllers, nil}
	physicalDrive  = &kind{deviceClass, 17, "Physical Disk Drive", 260, controllers, nil}
	dvdDrive       = &kind{deviceClass, 16, "Synthetic DVD Drive", 260, controllers, nil}
	hardDisk       = &kind{storageClass, 31, "Virtual Hard Disk", 260, []*kind{diskDrive}, props{
		"IOPSLimit": 0, "IOPSReservation": 0, "PoolID": "", "Weight": 100, "PersistentReservationsSupported": false,
	}}
	dvd     = &kind{storageClass, 31, "Virtual CD/DVD Disk", 260, []*kind{dvdDrive}, nil}
	adapter = &kind{"Msvm_SyntheticEthernetPortSettingData", 10, "Synthetic Ethernet Port", 64, nil, props{
		"Address": "000000000000", "StaticMacAddress": false,
	}}
	connection = &kind{"Msvm_EthernetPortAllocationSettingData", 33, "Ethernet Connection", 64, []*kind{adapter}, props{
		"EnabledState": 2,
	}}

	kinds = []*kind{
		processor, memory, serialPort, ideController, scsiController, diskDrive, physicalDrive, dvdDrive, hardDisk, dvd,
		adapter, connection,
	}
	kindsBySubType = func() map[string]*kind {
		index := map[string]*kind{}
		for _, k := range kinds {
			index[subTypePrefix+k.subType] = k
		}
		return index
	}()
)

// kind returns the kind of a device, or nil.
func (o *object) kind() *kind { return kindsBySubType[o.text("ResourceSubType")] }

// all returns the devices of some kinds.
func (c config) all(wanted ...*kind) []*object {
	return filter(c, func(o *object) bool { return slices.Contains(wanted, o.kind()) })
}

// at returns the object with a path, or nil.
func (c config) at(path string) *object {
	key := keyOf(path)
	return search(c, func(o *object) bool { return o.key == key })
}

func (c config) quantity(k *kind) int { return int(c.all(k)[0].number("VirtualQuantity")) }

// onIDE reports whether a drive or disk is connected to an IDE controller.
func (c config) onIDE(o *object) bool { return slices.ContainsFunc(c.all(ideController), o.below) }

func (h *Host) newDevice(k *kind, id string, values props) *object {
	o := h.newObject(k.class, props{
		"InstanceID": id, "ElementName": k.subType,
		"ResourceType": k.resourceType, "ResourceSubType": subTypePrefix + k.subType,
	})
	o.set(k.defaults)
	o.set(values)
	return o
}

// addBuiltIn adds the devices that every new VM has.
func (e *edit) addBuiltIn() {
	add := func(k *kind, id string, values props) {
		e.config = append(e.config, e.h.newDevice(k, e.config[0].id()+id, values))
	}
	add(processor, `\b637f346-6a0e-4dec-af52-bd70cb80a21d\0`, nil)
	add(memory, `\4764334d-e001-4176-82ee-5594ec9b530e`, nil)
	for i := range 2 {
		add(serialPort, fmt.Sprint(`\8E3A359F-559A-4B6A-98A9-1690A6100ED7\0\`, i), props{
			"ElementName": fmt.Sprint("COM ", i+1),
		})
		if !e.config.secondGeneration() {
			add(ideController, fmt.Sprint(`\83F8638B-8DCA-4152-9EDA-2CA8B33039B4\`, i), props{"Address": fmt.Sprint(i)})
		}
	}
}
