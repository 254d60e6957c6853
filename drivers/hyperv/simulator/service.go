package simulator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// call is an invocation of a method. Its props are the arguments.
type call struct {
	props
	method string
	target *object // nil for a static method
	vm     *vm     // that target belongs to
	out    props
}

// methods has the implementation of each method of the schema, by the class that declares it.
var methods = map[string]map[string]func(*Host, *call) error{
	"Msvm_VirtualSystemManagementService": {
		"DefineSystem": (*Host).defineSystem, "ModifySystemSettings": (*Host).modifySystem,
		"DestroySystem":       (*Host).destroySystem,
		"AddResourceSettings": (*Host).addResources, "ModifyResourceSettings": (*Host).modifyResources,
		"RemoveResourceSettings": (*Host).removeResources,
		"AddFeatureSettings":     (*Host).addFeatures, "ModifyFeatureSettings": (*Host).modifyFeatures,
		"RemoveFeatureSettings": (*Host).removeFeatures,
	},
	systemClass: {"RequestStateChange": (*Host).requestState, "InjectNonMaskableInterrupt": (*Host).injectNMI},
	"Msvm_VirtualEthernetSwitchManagementService": {
		"DefineSystem": (*Host).defineSwitch, "DestroySystem": (*Host).destroySwitch,
	},
	"Msvm_ImageManagementService": {
		"CreateVirtualHardDisk": (*Host).createDisk, "ConvertVirtualHardDisk": (*Host).convertDisk,
		"ResizeVirtualHardDisk": (*Host).resizeDisk, "GetVirtualHardDiskSettingData": (*Host).describeDisk,
	},
	"Msvm_VirtualSystemSnapshotService": {
		"CreateSnapshot": (*Host).createCheckpoint, "DestroySnapshot": (*Host).destroyCheckpoint,
	},
	"Msvm_VirtualSystemMigrationService": {
		"MigrateVirtualSystemToHost": (*Host).migrate, "GetSystemCompatibilityInfo": (*Host).getCompatibility,
		"CheckSystemCompatibilityInfo": (*Host).checkCompatibility,
	},
	"Msvm_ShutdownComponent": {"InitiateShutdown": (*Host).initiateShutdown},
	"CIM_ConcreteJob":        {"RequestStateChange": (*Host).cancelJob},
	"Msvm_ConcreteJob":       {"GetErrorEx": (*Host).jobErrors},
	"Msvm_StorageJob":        {"GetErrorEx": (*Host).jobErrors},
	"Msvm_MigrationJob":      {"GetErrorEx": (*Host).jobErrors},
	"Win32_OperatingSystem":  {"Win32Shutdown": (*Host).shutDownHost},
	"MSFT_Disk":              {"Online": (*Host).setOnline, "Offline": (*Host).setOnline, "Refresh": (*Host).rescan},
	"MSFT_StorageSetting":    {"UpdateHostStorageCache": (*Host).rescan, "Get": (*Host).storageSetting},
	"MSFT_iSCSITargetPortal": {"New": (*Host).addPortal, "Update": (*Host).updatePortal},
	"MSFT_iSCSITarget":       {"Connect": (*Host).logIn, "Disconnect": (*Host).logOut},
	"MSFT_SmbMapping":        {"Create": (*Host).mapShare, "Remove": (*Host).unmapShare},
}

var errStopped = comError(wmi.Unreachable, "the RPC server is unavailable")

// handle answers a request.
func (h *Host) handle(ctx context.Context, r request) (answer response, err error) {
	if ctx.Err() != nil {
		return answer, ctx.Err()
	}
	var delay time.Duration
	h.locked(func() {
		switch {
		case h.ctx.Err() != nil:
			err = errStopped
		case r.Op == "Receive":
			err = h.admit(r.Transfer)
		case r.Op == "AddStaticTarget":
			err = h.addStaticTarget(r.Text)
		case slices.Contains([]string{"Query", "Get", "Associated", "Invoke"}, r.Op):
			h.calls++
			answer, delay, err = h.withFaults(r)
		default:
			answer, err = h.handleFile(r)
		}
	})
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-h.ctx.Done():
			return response{}, errStopped
		case <-ctx.Done():
			return response{}, ctx.Err()
		}
	}
	return answer, err
}

// record notes err if it is a violation, and returns the error for the caller.
func (h *Host) record(what string, err error) error {
	v, ok := errors.AsType[violation](err)
	if !ok {
		return err
	}
	h.violations = append(h.violations, fmt.Sprintf("%s: %v", what, err))
	h.logf("violation: %s: %v", what, err)
	return v.error
}

// reach fails if a namespace cannot be used. hidden means that its lists are empty.
func (h *Host) reach(namespace wmi.Namespace) (hidden bool, err error) {
	switch wmi.Namespace(strings.ToLower(string(namespace))) {
	case wmi.CIMV2, wmi.Storage, wmi.SMB:
		return false, nil
	case wmi.Virtualization:
	default:
		return false, violation{comError(wmi.InvalidNamespace, "invalid namespace %q", namespace)}
	}
	switch now := time.Now(); {
	case !h.role:
		return false, comError(wmi.InvalidNamespace, "invalid namespace")
	case now.Before(h.downUntil):
		return false, errStopped
	default:
		return !h.elevated || now.Before(h.emptyUntil), nil
	}
}

func (h *Host) answer(r request) (response, error) {
	hidden, err := h.reach(r.Namespace)
	if err != nil {
		return response{}, err
	}
	if r.Op == "Query" {
		objects, err := h.query(r.Namespace, r.Text, hidden)
		return response{Objects: objects}, err
	}
	class, err := classOf(wmi.Path(r.Path))
	if err != nil {
		return response{}, err
	}
	o, v := h.find(r.Path)
	switch static := strings.EqualFold(keyOf(r.Path), class.name); {
	case hidden && h.elevated:
		return response{}, errStopped
	case hidden:
		return response{}, comError(wmi.AccessDenied, "access denied")
	case o == nil && (!static || r.Op != "Invoke"):
		return response{}, comError(wmi.NotFound, "not found")
	case r.Op == "Get":
		return response{Objects: []wmi.Object{o.refresh().export(nil)}}, nil
	case r.Op == "Associated":
		objects, err := h.associated(o, v, r.Text, r.Class)
		return response{Objects: objects}, err
	}
	return h.invoke(class, &call{props: r.Args, method: r.Text, target: o, vm: v, out: props{}}, r.Types)
}

func (h *Host) query(namespace wmi.Namespace, wql string, hidden bool) (found []wmi.Object, err error) {
	q, err := parseQuery(namespace, wql, false)
	if err != nil || hidden {
		return nil, err
	}
	if !h.role && strings.Contains(q.class.name, "HyperV") {
		return nil, comError(wmi.InvalidClass, "invalid class")
	}
	if !h.role && q.class.is("Win32_Service") {
		return nil, nil
	}
	for o := range h.objects() {
		if o.class.is(q.class.name) && q.where(o.refresh().props, nil) {
			found = append(found, o.export(q.selected))
		}
	}
	return found, nil
}

func (h *Host) invoke(class *class, c *call, types map[string]string) (response, error) {
	m, found := class.methods[c.method]
	if !found || m.static != (c.target == nil) {
		return response{}, violation{comError(invalidMethod, "this path of %s has no such method", class.name)}
	}
	for name, cimType := range types {
		if want, found := m.in[name]; !found {
			return response{}, violation{comError(invalidArguments, "unknown argument %s", name)}
		} else if cimType != want {
			return response{}, violation{comError(typeMismatch, "%s as %s (want %s)", name, cimType, want)}
		}
	}
	err := h.record("Invoke "+c.method, methods[m.class][c.method](h, c))
	if wmi.CodeOf(err) != 0 {
		return response{}, err
	}
	if _, refused := errors.AsType[refusal](err); err != nil && !refused {
		err = h.run(c, &job{work: failWith(err)})
	}
	refused, _ := errors.AsType[refusal](err)
	if err != nil && refused.code != codeJobStarted {
		h.logf("%s refused: %v", c.method, err)
	}
	r := response{Code: refused.code, Out: wmi.Values{}}
	for name := range m.out {
		r.Out[name] = canonical(c.out[name])
	}
	return r, nil
}
