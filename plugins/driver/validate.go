package driver

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// kindOf pairs a kind with whether it is set.
type kindOf[K ~string] struct {
	kind K
	set  bool
}

// only returns the kind that is set, and "" unless it is exactly one.
func only[K ~string](kinds []kindOf[K]) (one K) {
	for _, k := range kinds {
		if !k.set {
			continue
		}
		if one != "" {
			return ""
		}
		one = k.kind
	}
	return one
}

// wrong says which field has a wrong value, and what it may be.
func wrong(what, field string, value any, want string) error {
	return Errorf(KindInvalid, "%s: invalid %s %q (want %s)", what, field, fmt.Sprint(value), want)
}

// checkDeviceID admits what every hypervisor takes as part of a device's name; a UUID is.
func checkDeviceID(what, id string) error {
	if !safeID.MatchString(id) {
		return Errorf(KindInvalid, "invalid %s id %q (want 1 to 64 letters, digits, - and _)", what, id)
	}
	return nil
}

var safeID = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

func needPath(what, field, path string) error {
	// A driver for Windows is tested on Linux, so that both forms are paths everywhere.
	if !filepath.IsAbs(path) && !windowsPath.MatchString(path) {
		return wrong(what, field, path, "an absolute path")
	}
	return nil
}

var windowsPath = regexp.MustCompile(`^([A-Za-z]:[\\/]|\\\\)`)

func needPort(what, field, address string) error {
	if _, port, err := net.SplitHostPort(address); err != nil || port == "" {
		return wrong(what, field, address, "host:port")
	}
	return nil
}

const maxVLAN = 4094

func needVLAN(what, field string, vlan int) error {
	if vlan < 0 || vlan > maxVLAN {
		return wrong(what, field, vlan, "0 for none, or 1 to 4094")
	}
	return nil
}

var pciAddress = regexp.MustCompile(`^[0-9a-f]{4}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$`)

func isPCIAddress(s string) bool { return pciAddress.MatchString(s) }

// admitDevices refuses devices that are malformed, and kinds that the driver did not declare.
func admitDevices(ctx context.Context, d Driver, method string, interfaces []Interface, volumes []Volume) error {
	if len(interfaces)+len(volumes) == 0 {
		return nil
	}
	caps, err := d.Capabilities(ctx)
	if err != nil {
		return err
	}
	declared := value(caps)
	for i := range interfaces {
		nic := &interfaces[i]
		if err := nic.Validate(); err != nil {
			return err
		}
		if !slices.Contains(declared.InterfaceKinds, nic.Kind()) {
			return undeclared(method, "interface", nic.ID, nic.Kind(), declared.InterfaceKinds)
		}
		// Another driver would ignore these fields, and leave the port open.
		if port := nic.SwitchPort; port != nil && (port.Down || port.Filter != nil) &&
			!slices.Contains(declared.Methods, MethodUpdateInterface) {
			return Errorf(KindNotSupported, "%s: this driver can neither filter nor shut interface %s, because it "+
				"lacks %s (want a port that is up and has no port security)", method, nic.ID, MethodUpdateInterface)
		}
	}
	for i := range volumes {
		v := &volumes[i]
		if err := v.Validate(); err != nil {
			return err
		}
		if !slices.Contains(declared.VolumeKinds, v.Kind()) {
			return undeclared(method, "volume", v.ID, v.Kind(), declared.VolumeKinds)
		}
	}
	return nil
}

// admitSpec is admitDevices for the devices of a spec.
func admitSpec(ctx context.Context, d Driver, method string, spec *InstanceSpec) error {
	if spec == nil {
		return nil
	}
	return admitDevices(ctx, d, method, spec.Interfaces, spec.Volumes)
}

func undeclared[K ~string](method, what, id string, kind K, declared []K) error {
	takes := "none"
	if len(declared) > 0 {
		takes = strings.Join(namesTo[string](declared), ", ")
	}
	return Errorf(KindNotSupported, "%s: this driver does not support %s %s of kind %s (supported: %s)", method, what,
		id, kind, takes)
}
