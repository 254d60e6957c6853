package providers

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// StandardClasses returns the classes of the library os-resource-classes. Commands must not call it.
func StandardClasses() []string {
	return []string{"VCPU", "MEMORY_MB", "DISK_GB", "PCI_DEVICE", "SRIOV_NET_VF", "NUMA_SOCKET", "NUMA_CORE",
		"NUMA_THREAD", "NUMA_MEMORY_MB", "IPV4_ADDRESS", "VGPU", "VGPU_DISPLAY_HEAD", "NET_BW_EGR_KILOBIT_PER_SEC",
		"NET_BW_IGR_KILOBIT_PER_SEC", "PCPU", "MEM_ENCRYPTION_CONTEXT", "FPGA", "PGPU",
		"NET_PACKET_RATE_KILOPACKET_PER_SEC", "NET_PACKET_RATE_EGR_KILOPACKET_PER_SEC",
		"NET_PACKET_RATE_IGR_KILOPACKET_PER_SEC"}
}

// RenameClassRequest renames a custom resource class. An unknown one is KindNotFound. A taken name is
// KindConflict, and so is a class with inventories, because instances refer to it by name.
type RenameClassRequest struct {
	Name    string `codec:"n"`
	NewName string `codec:"new"`
}

var classTable = state.NewTable("custom_resource_classes", func(v *CustomName) []string { return []string{v.Name} })

// CustomClasses returns the resource classes that operators have created, sorted.
func CustomClasses(r state.Reader) (out []string) {
	for c := range classTable.All(r) {
		out = append(out, c.Name)
	}
	return out
}

// HasCustomClass reports whether an operator has created a resource class.
func HasCustomClass(r state.Reader, name string) bool { return classTable.Get(r, name) != nil }

func classInUse(r state.Reader, name string) bool {
	for h := range instances.Hosts(r) {
		if h.Adjustment != nil && h.Adjustment.Inventories[name].Total > 0 {
			return true
		}
	}
	for p := range providerTable.All(r) {
		if _, ok := p.Inventories[name]; ok {
			return true
		}
	}
	return false
}

func removeClass(tx *state.Txn, name, verb string) error {
	if classTable.Delete(tx, name) == nil {
		return structs.Errorf(structs.KindNotFound, "No such resource class %s.", name)
	}
	if classInUse(tx, name) {
		return conflict("Error in %s resource class: Cannot %[1]s resource class %s. Class is in use in inventory.",
			verb, name)
	}
	return nil
}

// CreateClass creates a custom resource class, and reports whether it is new.
var CreateClass = fsm.RegisterOnce(247, "resource-class-create", func(tx *state.Txn, r *NameRequest) (bool, error) {
	return createName(tx, classTable, r.Name), nil
})

// RenameClass renames a custom resource class.
var RenameClass = fsm.RegisterOnce(248, "resource-class-rename",
	func(tx *state.Txn, r *RenameClassRequest) (fsm.None, error) {
		if r.Name == r.NewName && HasCustomClass(tx, r.Name) {
			return fsm.None{}, nil
		}
		if err := removeClass(tx, r.Name, "rename"); err != nil {
			return fsm.None{}, err
		}
		if !createName(tx, classTable, r.NewName) {
			return fsm.None{}, conflict("Resource class already exists: %s", r.NewName)
		}
		return fsm.None{}, nil
	})

// DeleteClass deletes a custom resource class.
var DeleteClass = fsm.RegisterOnce(249, "resource-class-delete", func(tx *state.Txn, r *NameRequest) (fsm.None, error) {
	return fsm.None{}, removeClass(tx, r.Name, "delete")
})
