package compute

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/internal/pattern"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// instanceFilter selects the instances of a list. Which filters exist, and who may use them,
// follows Nova.
type instanceFilter struct {
	project     structs.ProjectID                // "" is all projects
	allProjects bool                             // the caller has asked for other projects, and may list them
	live        bool                             // include instances that are not deleted
	deleted     bool                             // include deleted instances
	empty       bool                             // no instance can match
	tests       []func(*instances.Instance) bool // all have to pass

	// These repeat some of the tests, to choose an index.
	states []instances.VMState // nil unless instances.InstancesInState has all matches that are not deleted
	host   *instances.Host     // nil is any
	id     structs.InstanceID  // "" is any
}

// userFilters are the filters that need no RuleAllFilters.
var userFilters = []string{"reservation_id", "name", "image", "flavor", "ip", "ip6", "all_tenants", "tags", "tags-any",
	"not-tags", "not-tags-any", "locked", "availability_zone", "config_drive", "key_name", "created_at", "launched_at",
	"terminated_at", "power_state", "task_state", "vm_state", "progress", "user_id", "hostname"}

// joinedTables are filters that Nova refuses, because they are separate tables in its database.
var joinedTables = []string{"block_device_mapping", "services", "metadata", "system_metadata", "info_cache",
	"security_groups", "pci_devices"}

// newInstanceFilter returns the filter for a query.
func newInstanceFilter(caller policy.Caller, rd state.Reader, q *InstanceQuery) (*instanceFilter, error) {
	opts, allFilters := map[string]string{}, caller.Can(RuleAllFilters, caller.Own())
	for k, v := range q.Filters {
		if allFilters || slices.Contains(userFilters, k) {
			opts[k] = v
		}
	}
	for _, k := range slices.Sorted(maps.Keys(opts)) {
		if slices.Contains(joinedTables, k) || strings.HasPrefix(k, "_") {
			return nil, invalid("Invalid filter field: %s.", k)
		}
	}
	f := &instanceFilter{live: true}
	if err := f.byStatus(caller, q, opts); err != nil {
		return nil, err
	}
	if err := f.byChange(q.ChangesSince, q.ChangesBefore, opts); err != nil {
		return nil, err
	}
	if err := f.byProject(caller, opts, q.Detail); err != nil {
		return nil, err
	}
	if err := f.byLocked(opts); err != nil {
		return nil, err
	}
	f.byTags(opts)
	if id, ok := opts["flavor"]; ok {
		if instances.GetFlavor(rd, structs.FlavorID(id)) == nil {
			f.empty = true
		}
		f.equal(id, func(i *instances.Instance) string { return string(i.Flavor.ID) })
	}
	f.chooseIndex(rd, opts)
	f.byAddress(rd, opts["ip"])
	f.byAddress(rd, opts["ip6"])
	return f, f.byColumns(rd, opts)
}

// chooseIndex notes the filters that an index can serve.
func (f *instanceFilter) chooseIndex(rd state.Reader, opts map[string]string) {
	vm, byVM := opts["vm_state"]
	_, byTask := opts["task_state"]
	switch {
	case byVM && instances.VMState(vm) != instances.VMActive:
		f.states = []instances.VMState{instances.VMState(vm)}
	case byTask && f.states == nil:
		f.states = instances.LiveStates
	}
	if name := opts["host"]; name != "" {
		f.host = instances.HostByName(rd, name)
	}
	f.id = structs.InstanceID(opts["uuid"])
}

// byAddress selects instances with a part of an address. Nova does the same with the help of
// Neutron.
func (f *instanceFilter) byAddress(rd state.Reader, part string) {
	if part == "" {
		return
	}
	has := func(ips []networks.FixedIP) bool {
		return slices.ContainsFunc(ips, func(ip networks.FixedIP) bool {
			return strings.Contains(ip.Address.String(), part)
		})
	}
	f.test(func(i *instances.Instance) bool {
		return slices.ContainsFunc(networks.DevicePorts(rd, string(i.ID)),
			func(p *networks.Port) bool { return has(p.FixedIPs) }) ||
			slices.ContainsFunc(networks.ExternalPorts(rd, i.ID),
				func(p networks.ExternalPort) bool { return has(p.FixedIPs) })
	})
}

func (f *instanceFilter) test(t func(*instances.Instance) bool) { f.tests = append(f.tests, t) }

func (f *instanceFilter) equal(want string, column func(*instances.Instance) string) {
	f.test(func(i *instances.Instance) bool { return column(i) == want })
}

// byStatus translates status to vm_states and task_states. They replace the filters vm_state and
// task_state.
func (f *instanceFilter) byStatus(caller policy.Caller, q *InstanceQuery, opts map[string]string) error {
	if len(q.Statuses) == 0 {
		return nil
	}
	vms, tasks, byDefault := StatesOf(q.Statuses)
	if len(vms) == 0 {
		if !q.AllowUnknownStatus {
			return invalid("Invalid status value")
		}
		f.empty = true
		return nil
	}
	if len(vms) == 1 && vms[0] == instances.VMDeleted {
		if !caller.IsAdmin() {
			return forbidden("Only administrators may list deleted instances")
		}
		opts["deleted"] = "true"
	}
	delete(opts, "vm_state")
	f.test(func(i *instances.Instance) bool { return slices.Contains(vms, i.VM) })
	if !byDefault || !slices.Contains(vms, instances.VMActive) {
		f.states = vms
	}
	if !byDefault {
		delete(opts, "task_state")
		f.test(func(i *instances.Instance) bool { return slices.Contains(tasks, i.Task) })
	}
	return nil
}

// byChange selects by the time of the last change, and reads deleted and soft_deleted. With a time
// the list includes deleted instances, unless deleted is set.
func (f *instanceFilter) byChange(since, before structs.Time, opts map[string]string) error {
	if since != 0 && before != 0 && before < since {
		return invalid("The value of changes-since must be less than or equal to changes-before.")
	}
	if since != 0 {
		f.test(func(i *instances.Instance) bool { return i.UpdatedAt >= since })
	}
	if before != 0 { // Nova compares whole seconds
		f.test(func(i *instances.Instance) bool { return i.UpdatedAt-i.UpdatedAt%structs.Time(time.Second) <= before })
	}
	if v, ok := opts["deleted"]; ok {
		f.deleted, _ = oslo.ParseBool(v)
		f.live = !f.deleted
	} else {
		f.deleted = since != 0 || before != 0
	}
	soft, set := oslo.ParseBool(opts["soft_deleted"])
	if !set {
		soft = f.deleted
	}
	switch {
	case !soft:
		f.test(func(i *instances.Instance) bool { return i.VM != instances.VMSoftDeleted })
	case f.deleted && !f.live: // instances that can be restored are not in the list of deleted ones
		f.live, f.states = true, []instances.VMState{instances.VMSoftDeleted}
		f.test(func(i *instances.Instance) bool { return !i.Counts() })
	}
	return nil
}

// byProject limits the list to the caller's project. all_tenants removes this limit and needs a
// rule, which only administrators pass by default.
func (f *instanceFilter) byProject(caller policy.Caller, opts map[string]string, detail bool) error {
	all := false
	if v, ok := opts["all_tenants"]; ok {
		all = true
		if v != "" {
			var err error
			if all, err = oslo.StrictBool(v); err != nil {
				return err
			}
		}
	}
	if !all {
		f.project = caller.ProjectID
		if f.project == "" { // a token without a project lists the instances of its user
			f.equal(string(caller.UserID), func(i *instances.Instance) string { return string(i.UserID) })
		}
		return nil
	}
	rule := ruleAllProjects
	if detail {
		rule = ruleAllDetail
	}
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	f.allProjects = true
	for _, k := range []string{"tenant_id", "project_id"} {
		if v, ok := opts[k]; ok {
			f.project = structs.ProjectID(v)
			f.equal(v, func(i *instances.Instance) string { return string(i.ProjectID) })
		}
	}
	return nil
}

func (f *instanceFilter) byLocked(opts map[string]string) error {
	v, ok := opts["locked"]
	if !ok {
		return nil
	}
	locked, err := oslo.StrictBool(v)
	f.test(func(i *instances.Instance) bool { return i.Locked == locked })
	return err
}

// byTags reads the four filters by tags. Instances need all of tags, one of tags-any, not all of
// not-tags, and none of not-tags-any.
func (f *instanceFilter) byTags(opts map[string]string) {
	for _, t := range []struct {
		name     string
		all, not bool
	}{{"tags", true, false}, {"tags-any", false, false}, {"not-tags", true, true}, {"not-tags-any", false, true}} {
		v, ok := opts[t.name]
		if !ok {
			continue
		}
		want := strings.Split(v, ",")
		f.test(func(i *instances.Instance) bool {
			n := 0
			for _, tag := range want {
				if _, has := slices.BinarySearch(i.Tags, tag); has {
					n++
				}
			}
			holds := n > 0 && (!t.all || n == len(want))
			return holds != t.not
		})
	}
}

// column returns an instance's value in a column of Nova's table; ok is false for NULL, which no
// filter matches.
type column func(i *instances.Instance, rd state.Reader) (v string, ok bool)

func text(f func(*instances.Instance) string) column {
	return func(i *instances.Instance, _ state.Reader) (string, bool) { return f(i), true }
}

// nullable is a text column in which the empty string is NULL.
func nullable(f func(*instances.Instance) string) column {
	return func(i *instances.Instance, _ state.Reader) (string, bool) { v := f(i); return v, v != "" }
}

// timestamp is a column with a time in Nova's format; 0 is NULL.
func timestamp(f func(*instances.Instance) structs.Time) column {
	return func(i *instances.Instance, _ state.Reader) (string, bool) {
		t := f(i)
		return t.Time().Format(time.DateTime), !t.IsZero()
	}
}

// exactColumns are the filters that compare the whole value.
var exactColumns = map[string]column{
	"user_id":    text(func(i *instances.Instance) string { return string(i.UserID) }),
	"image_ref":  text(func(i *instances.Instance) string { return string(i.ImageID) }),
	"image":      text(func(i *instances.Instance) string { return string(i.ImageID) }),
	"vm_state":   text(func(i *instances.Instance) string { return string(i.VM) }),
	"task_state": nullable(func(i *instances.Instance) string { return string(i.Task) }),
	"uuid":       text(func(i *instances.Instance) string { return string(i.ID) }),
	"host":       nullable(func(i *instances.Instance) string { return i.Host }),
}

// regexColumns are the filters that take a regular expression. They ignore case, like the databases
// that Nova uses.
var regexColumns = map[string]column{
	"name":                text(func(i *instances.Instance) string { return i.Name }),
	"display_name":        text(func(i *instances.Instance) string { return i.Name }),
	"display_description": describe,
	"hostname":            text(func(i *instances.Instance) string { return i.Hostname }),
	"key_name":            nullable(func(i *instances.Instance) string { return i.KeyName }),
	"kernel_id":           text(func(i *instances.Instance) string { return i.ImageProps["kernel_id"] }),
	"ramdisk_id":          text(func(i *instances.Instance) string { return i.ImageProps["ramdisk_id"] }),
	"power_state":         text(func(i *instances.Instance) string { return strconv.Itoa(int(i.Power)) }),
	"progress":            text(func(i *instances.Instance) string { return strconv.Itoa(i.Progress) }),
	"launch_index":        text(func(i *instances.Instance) string { return strconv.Itoa(i.LaunchIndex) }),
	"reservation_id":      text(func(i *instances.Instance) string { return i.ReservationID }),
	"root_device_name":    rootDeviceColumn,
	"locked_by":           nullable(func(i *instances.Instance) string { return i.LockedBy }),
	"availability_zone":   nullable(ZoneOf),
	"access_ip_v4":        nullable(func(i *instances.Instance) string { return i.AccessIPv4 }),
	"access_ip_v6":        nullable(func(i *instances.Instance) string { return i.AccessIPv6 }),
	"config_drive":        text(ConfigDriveText),
	"auto_disk_config": text(func(i *instances.Instance) string {
		return map[bool]string{true: "1", false: "0"}[i.DiskConfig == "AUTO"]
	}),
	"created_at":    timestamp(func(i *instances.Instance) structs.Time { return i.CreatedAt }),
	"launched_at":   timestamp(func(i *instances.Instance) structs.Time { return i.LaunchedAt }),
	"terminated_at": timestamp(func(i *instances.Instance) structs.Time { return i.TerminatedAt }),
	"node":          nodeColumn,
}

func describe(i *instances.Instance, _ state.Reader) (string, bool) {
	if i.Description == nil {
		return "", false
	}
	return *i.Description, true
}

func nodeColumn(i *instances.Instance, rd state.Reader) (string, bool) {
	if i.HostID == "" {
		return "", false
	}
	if h := instances.GetHost(rd, i.HostID); h != nil {
		return NodeName(h), true
	}
	return "", false
}

// ConfigDriveText returns Nova's text for whether an instance has a config drive.
func ConfigDriveText(i *instances.Instance) string {
	if i.HasConfigDrive() {
		return "True"
	}
	return ""
}

// ZoneOf returns the zone of an instance, or the requested one while it has no host.
func ZoneOf(i *instances.Instance) string {
	if i.Zone != "" {
		return i.Zone
	}
	return i.PinnedZone
}

// RootDevice returns the name of the root disk in the guest, or "" while the instance has neither a host
// nor a volume or image that names the device.
func RootDevice(i *instances.Instance, rd state.Reader) string {
	if i.HostID == "" && i.ImageProps["img_root_device_name"]+i.ImageProps["root_device_name"] == "" &&
		!i.Flavor.RootOnVolume {
		return ""
	}
	return i.RootDevice(rd)
}

func rootDeviceColumn(i *instances.Instance, rd state.Reader) (string, bool) {
	name := RootDevice(i, rd)
	return name, name != ""
}

func (f *instanceFilter) byColumns(rd state.Reader, opts map[string]string) error {
	for _, k := range slices.Sorted(maps.Keys(opts)) {
		v := opts[k]
		if c, ok := exactColumns[k]; ok {
			f.test(func(i *instances.Instance) bool { have, ok := c(i, rd); return ok && have == v })
			continue
		}
		c, ok := regexColumns[k]
		if !ok {
			continue
		}
		re, err := pattern.Compile(v)
		if err != nil {
			return invalid("Invalid input for query parameters %s: %v.", k, err)
		}
		f.test(func(i *instances.Instance) bool { have, ok := c(i, rd); return ok && re.MatchString(have) })
	}
	return nil
}

func (f *instanceFilter) match(i *instances.Instance) bool {
	for _, t := range f.tests {
		if !t(i) {
			return false
		}
	}
	return true
}

// candidates is a list of instances that the tests have to check.
type candidates struct {
	all    iter.Seq[*instances.Instance]
	sorted bool // newest first
}

// candidates returns lists that have each instance that can match once. With newestFirst the caller
// needs no instances that are newer than from, and prefers sorted lists.
func (f *instanceFilter) candidates(rd state.Reader, newestFirst bool, from structs.Time) (lists []candidates) {
	if f.live && !f.empty {
		lists = f.liveCandidates(rd, newestFirst, from)
	}
	switch {
	case !f.deleted || f.empty:
		return lists
	case f.project != "":
		return append(lists, candidates{instances.DeletedInstancesFrom(rd, f.project, from), true})
	}
	return append(lists, candidates{all: instances.AllDeletedInstances(rd)})
}

func (f *instanceFilter) liveCandidates(rd state.Reader, newestFirst bool, from structs.Time) (lists []candidates) {
	live := func(all iter.Seq[*instances.Instance]) []candidates {
		return []candidates{{all: state.Where(all, func(i *instances.Instance) bool {
			return i != nil && !i.Deleted() && (f.project == "" || i.ProjectID == f.project)
		})}}
	}
	switch {
	case f.id != "":
		return live(slices.Values([]*instances.Instance{instances.GetInstance(rd, f.id)}))
	case f.host != nil:
		return live(instances.InstancesOnHost(rd, f.host.ID))
	case f.states != nil:
		for _, vm := range f.states {
			lists = append(lists, candidates{instances.InstancesInState(rd, vm, f.project, from), true})
		}
		return lists
	case f.project != "":
		return []candidates{{instances.InstancesFrom(rd, f.project, from), true}}
	case newestFirst:
		return []candidates{{instances.NewestInstances(rd, from), true}}
	}
	return live(instances.InstancesByID(rd, ""))
}
