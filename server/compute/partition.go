package compute

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// stopsOnPartition returns the partition policy of a new instance. The first that is set counts:
// scheduler hint, flavor, image, cluster.
func stopsOnPartition(rd state.Reader, ins *instances.Instance, hints map[string]any) (bool, error) {
	hint := hints["on_partition"]
	if list, ok := hint.([]any); ok && len(list) == 1 { // some clients send every hint as a list
		hint = list[0]
	}
	for _, source := range []struct {
		name  string
		value any
	}{
		{"scheduler hint on_partition", hint},
		{"flavor extra spec kilonova:on_partition", ins.Flavor.ExtraSpecs["kilonova:on_partition"]},
		{"image property kilonova_on_partition", ins.ImageProps["kilonova_on_partition"]},
	} {
		switch source.value {
		case nil, "":
		case string(instances.PartitionKeep):
			return false, nil
		case string(instances.PartitionStop):
			return true, nil
		default:
			return false, invalid("Invalid %s: %v (want keep or stop).", source.name, source.value)
		}
	}
	return settings.GetClusterSettings(rd).StopOnPartition, nil
}
