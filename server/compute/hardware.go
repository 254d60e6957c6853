package compute

import (
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// checkHardware refuses a flavor and image whose settings are invalid, contradict each other, or ask
// for something that no host offers.
func checkHardware(rd state.Reader, in hardware.Input) error {
	if err := hardware.Check(in); err != nil {
		return invalid("Invalid flavor or image: %v.", err)
	}
	if r, _ := hardware.Parse(in); r != nil {
		if err := r.CheckAliases(settings.GetClusterSettings(rd).PCIAliases); err != nil {
			return invalid("%v.", err)
		}
	}
	for _, t := range hardware.Traits(in.Specs, in.Props) {
		if noHostHas(rd, t) {
			return invalid("No host supports %s of the flavor or image: none has the trait %s.", t.Setting, t.Name)
		}
	}
	return nil
}

// noHostHas returns false if there are no hosts: the scheduler then says that.
func noHostHas(rd state.Reader, t hardware.Trait) (lacking bool) {
	for h := range instances.Hosts(rd) {
		if t.MetBy(h.Traits) {
			return false
		}
		lacking = true
	}
	return lacking
}

// checkRebuildHardware refuses an image that needs another place than the instance has.
func checkRebuildHardware(rd state.Reader, ins *instances.Instance, imageProps map[string]string) error {
	in := ins.Flavor.HardwareInput(imageProps)
	if err := hardware.Check(in); err != nil {
		return invalid("Invalid flavor or image: %v.", err)
	}
	before, _ := hardware.Parse(ins.Flavor.HardwareInput(ins.ImageProps))
	if after, _ := hardware.Parse(in); !reflect.DeepEqual(before, after) {
		return invalid("An instance's NUMA topology cannot be changed as part of a rebuild. The image provided is " +
			"invalid for this instance.")
	}
	h, traits := instances.GetHost(rd, ins.HostID), hardware.Traits(in.Specs, in.Props)
	if i := slices.IndexFunc(traits, func(t hardware.Trait) bool { return h != nil && !t.MetBy(h.Traits) }); i >= 0 {
		return invalid("The instance's host does not support %s: it lacks the trait %s.", traits[i].Setting,
			traits[i].Name)
	}
	return nil
}
