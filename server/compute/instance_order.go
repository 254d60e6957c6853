package compute

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// instanceOrder is the order of a list of instances: by the requested keys, then by creation time
// and number, which Nova also appends (api-guide, Paginated collections).
type instanceOrder struct {
	steps   []orderStep
	natural bool // newest first, which is also the order of the candidates
}

type orderStep struct {
	compare func(a, b *instances.Instance) int
	desc    bool
}

func (o *instanceOrder) compare(a, b *instances.Instance) int {
	for _, s := range o.steps {
		if c := s.compare(a, b); c != 0 {
			if s.desc {
				return -c
			}
			return c
		}
	}
	return 0
}

func by[K cmp.Ordered](key func(*instances.Instance) K) func(a, b *instances.Instance) int {
	return func(a, b *instances.Instance) int { return cmp.Compare(key(a), key(b)) }
}

// byColumn returns a constructor of comparisons by a column, which may read the state.
func byColumn(c column) func(rd state.Reader) func(a, b *instances.Instance) int {
	return func(rd state.Reader) func(a, b *instances.Instance) int {
		return by(func(i *instances.Instance) string { v, _ := c(i, rd); return v })
	}
}

// withoutState returns a constructor for a comparison that does not read the state.
func withoutState(f func(a, b *instances.Instance) int) func(state.Reader) func(a, b *instances.Instance) int {
	return func(state.Reader) func(a, b *instances.Instance) int { return f }
}

// instanceSortKeys are the keys that lists can be sorted by.
var instanceSortKeys = func() map[string]func(state.Reader) func(a, b *instances.Instance) int {
	keys := map[string]func(state.Reader) func(a, b *instances.Instance) int{
		"created_at":       withoutState(by(func(i *instances.Instance) structs.Time { return i.CreatedAt })),
		"updated_at":       withoutState(by(func(i *instances.Instance) structs.Time { return i.UpdatedAt })),
		"launched_at":      withoutState(by(func(i *instances.Instance) structs.Time { return i.LaunchedAt })),
		"terminated_at":    withoutState(by(func(i *instances.Instance) structs.Time { return i.TerminatedAt })),
		"instance_type_id": withoutState(by(func(i *instances.Instance) structs.FlavorID { return i.Flavor.ID })),
		"project_id":       withoutState(by(func(i *instances.Instance) structs.ProjectID { return i.ProjectID })),
		"power_state":      withoutState(by(func(i *instances.Instance) instances.PowerState { return i.Power })),
		"progress":         withoutState(by(func(i *instances.Instance) int { return i.Progress })),
		"launch_index":     withoutState(by(func(i *instances.Instance) int { return i.LaunchIndex })),
		"locked": withoutState(func(a, b *instances.Instance) int {
			return CompareBools(a.Locked, b.Locked)
		}),
	}
	for _, k := range []string{"image_ref", "uuid", "user_id", "vm_state", "task_state", "host"} {
		keys[k] = byColumn(exactColumns[k])
	}
	for _, k := range []string{"access_ip_v4", "access_ip_v6", "auto_disk_config", "availability_zone", "config_drive",
		"display_description", "display_name",
		"hostname", "kernel_id", "key_name", "locked_by", "node", "ramdisk_id", "root_device_name"} {
		keys[k] = byColumn(regexColumns[k])
	}
	return keys
}()

func newInstanceOrder(caller policy.Caller, rd state.Reader, q *InstanceQuery) (*instanceOrder, error) {
	keys, dirs, err := sortParams(caller, q)
	if err != nil {
		return nil, err
	}
	o := &instanceOrder{natural: len(keys) == 1 && keys[0] == "created_at" && dirs[0] == "desc"}
	rest := dirs[0]
	for n, k := range keys {
		o.steps = append(o.steps, orderStep{instanceSortKeys[k](rd), dirs[n] == "desc"})
	}
	if !slices.Contains(keys, "created_at") {
		o.steps = append(o.steps, orderStep{by(func(i *instances.Instance) structs.Time { return i.CreatedAt }),
			rest == "desc"})
	}
	o.steps = append(o.steps, orderStep{by(func(i *instances.Instance) int64 { return i.Num }), rest == "desc"})
	return o, nil
}

// sortParams returns the sort keys and the direction of each. Keys without a direction have the
// first one.
func sortParams(caller policy.Caller, q *InstanceQuery) (keys, dirs []string, err error) {
	for _, d := range q.SortDirs {
		dirs = append(dirs, strings.TrimSpace(d))
	}
	for _, k := range q.SortKeys {
		_, known := instanceSortKeys[k]
		switch {
		case !known:
			if n := len(keys); n < len(dirs) {
				dirs = slices.Delete(dirs, n, n+1)
			}
		case (k == "host" || k == "node") && !caller.IsAdmin():
			return nil, nil, forbidden("Only administrators can sort servers by %s", k)
		default:
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		keys = []string{"created_at"}
	}
	if len(dirs) == 0 {
		dirs = []string{"desc"}
	}
	for _, d := range dirs {
		if d != "asc" && d != "desc" {
			return nil, nil, invalid("Invalid input received: Unknown sort direction, must be 'desc' or " +
				"'asc'")
		}
	}
	if len(dirs) > len(keys) {
		return nil, nil, invalid("Invalid input received: Sort direction size exceeds sort key size")
	}
	for len(dirs) < len(keys) {
		dirs = append(dirs, dirs[0])
	}
	return keys, dirs, nil
}
