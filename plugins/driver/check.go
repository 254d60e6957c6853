package driver

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// The most that any host has. More is a driver's mistake, such as bytes where MiB are wanted.
const (
	maxVCPUs     = 1 << 16
	maxMemoryMiB = 1 << 32 // 4 PiB
	maxDiskGiB   = 1 << 32 // 4 EiB
)

var traitName = regexp.MustCompile(`^[A-Z0-9_]+$`)

// Validate returns an error that names the first field that makes the capabilities unusable.
// Methods that this version of the SDK does not know are accepted: the driver may be newer than the
// agent.
func (c *Capabilities) Validate() error {
	const what = "capabilities"
	if c == nil {
		return Errorf(KindInvalid, "the driver returned no capabilities")
	}
	if err := checkText(what, c); err != nil {
		return err
	}
	switch {
	case c.Name == "":
		return wrong(what, "Name", c.Name, "the driver's name")
	case c.Version == "":
		return wrong(what, "Version", c.Version, "the driver's version")
	case len(c.ImageFormats) == 0:
		return Errorf(KindInvalid, "%s: ImageFormats is empty (want formats such as qcow2, or none if the driver "+
			"needs no image)", what)
	}
	return checkTraits(what, c.Traits)
}

// checkMethods refuses names in Methods that are neither optional methods of this SDK nor those of an
// optional interface that d has. The SDK calls it on the driver's side, where such a name is a mistake.
func (c *Capabilities) checkMethods(d Driver) error {
	known := OptionalMethods()
	if _, ok := d.(InterfaceUpdater); ok {
		known = append(known, MethodUpdateInterface)
	}
	if _, ok := d.(LinkResetter); ok {
		known = append(known, MethodResetLinks)
	}
	if _, ok := d.(GuestAgentProber); ok {
		known = append(known, MethodProbeGuestAgent)
	}
	if _, ok := d.(CounterReader); ok {
		known = append(known, MethodReadCounters)
	}
	if _, ok := d.(InstanceConfirmer); ok {
		known = append(known, MethodConfirmInstances)
	}
	if _, ok := d.(DiskOpener); ok {
		known = append(known, MethodOpenDisks)
	}
	if _, ok := d.(VolumeBorrower); ok {
		known = append(known, MethodSetVolumePath)
	}
	for i, m := range c.Methods {
		if !slices.Contains(known, m) {
			return wrong("capabilities", fmt.Sprintf("Methods[%d]", i), m,
				"a method of driver.Unsupported, such as Pause, or of an optional interface that the driver has")
		}
	}
	return nil
}

// Validate returns an error that names the first field that makes the fingerprint unusable.
func (f *Fingerprint) Validate() error {
	const what = "fingerprint"
	if f == nil {
		return Errorf(KindInvalid, "the driver sent an empty fingerprint")
	}
	if err := checkText(what, f); err != nil {
		return err
	}
	least := int64(0)
	if f.Healthy {
		least = 1
	}
	inv := &f.Inventory
	for _, n := range []struct {
		field             string
		value, least, max int64
	}{
		{"Inventory.VCPUs", int64(inv.VCPUs), least, maxVCPUs},
		{"Inventory.MemoryMiB", inv.MemoryMiB, least, maxMemoryMiB},
		{"Inventory.DiskGiB", inv.DiskGiB, 0, maxDiskGiB},
	} {
		if n.value < n.least || n.value > n.max {
			return wrong(what, n.field, n.value, fmt.Sprintf("%d to %d", n.least, n.max))
		}
	}
	if err := checkCells(inv.Cells); err != nil {
		return err
	}
	return checkTraits(what, f.Traits)
}

// checkCells wants each processor in one cell, and cells with an id of their own.
func checkCells(cells []NUMACell) error {
	ids, cpus := map[int]bool{}, map[int]bool{}
	for i, cell := range cells {
		field := fmt.Sprintf("Inventory.Cells[%d]", i)
		if ids[cell.ID] {
			return wrong("fingerprint", field+".ID", cell.ID, "an id that no other cell has")
		}
		ids[cell.ID] = true
		if cell.MemoryMiB < 0 || cell.MemoryMiB > maxMemoryMiB {
			return wrong("fingerprint", field+".MemoryMiB", cell.MemoryMiB, fmt.Sprintf("0 to %d", maxMemoryMiB))
		}
		for _, cpu := range cell.CPUs {
			if cpu < 0 || cpus[cpu] {
				return wrong("fingerprint", field+".CPUs", cpu, "processors that no other cell has")
			}
			cpus[cpu] = true
		}
	}
	return nil
}

func checkTraits(what string, traits []string) error {
	for i, trait := range traits {
		if len(trait) > 255 || !traitName.MatchString(trait) {
			return wrong(what, fmt.Sprintf("Traits[%d]", i), trait, "capital letters, digits and underscores")
		}
	}
	return nil
}

// checkText finds text that is not UTF-8. gRPC refuses it without naming the field.
func checkText(what string, in any) error {
	if path := badText(reflect.ValueOf(in)); path != "" {
		return Errorf(KindInvalid, "%s: %s is not valid UTF-8", what, strings.TrimPrefix(path, "."))
	}
	return nil
}

// badText returns the path of the first string that is not UTF-8, or "".
func badText(v reflect.Value) string {
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return "."
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return badText(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			if path := badText(v.Index(i)); path != "" {
				return fmt.Sprintf("[%d]%s", i, strings.TrimSuffix(path, "."))
			}
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			if badText(key) != "" || badText(v.MapIndex(key)) != "" {
				return fmt.Sprintf("[%q]", key.String())
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if path := badText(v.Field(i)); path != "" {
				return "." + v.Type().Field(i).Name + strings.TrimSuffix(path, ".")
			}
		}
	}
	return ""
}

// usable returns the fingerprint, or one that is not healthy and says what is wrong with it.
func usable(f *Fingerprint) *Fingerprint {
	if err := f.Validate(); err != nil {
		return &Fingerprint{HealthDescription: "the driver reports nonsense: " + err.Error()}
	}
	return f
}
