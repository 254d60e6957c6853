package simulator

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// associations has, for each association, whether it leads from a to b. v is the VM of b, or nil.
var associations = map[string]func(a, b *object, v *vm) bool{
	"Msvm_AffectedJobElement": func(a, b *object, _ *vm) bool {
		return a.job != nil && slices.Contains(a.job.affected, b.key)
	},
	"Msvm_LogicalIdentity": func(a, b *object, _ *vm) bool {
		return b.class.name == bootSourceClass && b.id() == a.id()+bootSourceSuffix
	},
	"Msvm_SettingsDefineState": func(a, b *object, v *vm) bool {
		return v != nil && a == v.system && b == v.config[0]
	},
	"Msvm_SnapshotOfVirtualSystem": func(a, b *object, v *vm) bool {
		return v != nil && a == v.system && b.text("VirtualSystemType") == checkpointType
	},
	"Msvm_VirtualSystemSettingDataComponent": func(a, b *object, _ *vm) bool {
		return a.class.name == settingsClass && b.class.is(resourceClass) && b.below(a)
	},
	"Msvm_EthernetPortSettingDataComponent": func(a, b *object, _ *vm) bool {
		return a.kind() == connection && b.class.is(featureClass) && b.below(a)
	},
	"MSFT_iSCSISessionToDisk": func(a, b *object, _ *vm) bool {
		return a.class.name == sessionClass && b.class.name == "MSFT_Disk" && a.text("iqn") == b.text("iqn")
	},
}

// below reports whether o is a part of parent.
func (o *object) below(parent *object) bool { return strings.HasPrefix(o.id(), parent.id()+`\`) }

func (h *Host) associated(from *object, owner *vm, association, className string) (found []wmi.Object, err error) {
	a, err := findClass(from.class.namespace, association)
	if err == nil && className != "" {
		_, err = findClass(from.class.namespace, className)
	}
	if err != nil {
		return nil, err
	}
	leads := associations[a.name]
	if leads == nil {
		return nil, violation{comError(wmi.InvalidClass, "%s is not an association", a.name)}
	}
	for o, v := range h.objects() {
		if (className == "" || o.class.is(className)) && (leads(from, o, v) || leads(o, from, owner)) {
			found = append(found, o.refresh().export(nil))
		}
	}
	return found, nil
}
