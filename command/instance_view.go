package command

import (
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
)

var instanceResource = newResource(resource{word: "instance", noun: "instance", api: (*connection).computeAPI,
	path: "servers", one: "server", many: "servers", detail: true, allProjects: allTenants,
	byName: func(name string) url.Values { // the filter is a regular expression
		if name == "" {
			return nil
		}
		return url.Values{"name": {"^" + regexp.QuoteMeta(name) + "$"}}
	}})

// instanceView is an instance as the command line prints it.
type instanceView struct {
	ID          string            `json:"id"`
	Name        string            `json:"name"`
	Status      string            `json:"status"`
	Task        string            `json:"task_state"`
	VMState     string            `json:"vm_state"`
	Power       string            `json:"power_state"`
	PowerReason string            `json:"power_reason,omitempty"`
	Flavor      string            `json:"flavor"`
	VCPUs       int64             `json:"vcpus"`
	MemoryMiB   int64             `json:"memory_mib"`
	DiskGiB     int64             `json:"disk_gib"`
	ImageID     string            `json:"image_id"`
	Host        string            `json:"host"`             // for administrators
	Region      string            `json:"region,omitempty"` // if it is another one
	Zone        string            `json:"zone"`
	ProjectID   string            `json:"project_id"`
	UserID      string            `json:"user_id"`
	KeyName     string            `json:"key_name"`
	Metadata    map[string]string `json:"metadata"`
	Addresses   []string          `json:"addresses"`
	FloatingIPs []string          `json:"floating_ips"`
	Groups      []string          `json:"security_groups"`
	VolumeIDs   []string          `json:"volume_ids"`
	Tags        []string          `json:"tags"`
	Locked      bool              `json:"locked"`
	Created     time.Time         `json:"created_at"`
	Updated     time.Time         `json:"updated_at"`
	Fault       string            `json:"fault"`
	HostDown    bool              `json:"host_down,omitempty"`
}

func viewInstance(s *servers.Server) instanceView {
	v := instanceView{ID: s.ID, Name: s.Name, Status: s.Status, Task: s.TaskState, VMState: s.VmState,
		Power:  s.PowerState.String(),
		Flavor: textOf(s.Flavor["original_name"]), VCPUs: numberOf(s.Flavor["vcpus"]),
		MemoryMiB: numberOf(s.Flavor["ram"]), DiskGiB: numberOf(s.Flavor["disk"]),
		ImageID: textOf(s.Image["id"]), Host: s.Host, Zone: s.AvailabilityZone, ProjectID: s.TenantID, UserID: s.UserID,
		KeyName:  s.KeyName,
		Metadata: s.Metadata, Addresses: addressesOf(s.Addresses, ""), Created: s.Created, Updated: s.Updated,
		Fault: s.Fault.Message, FloatingIPs: addressesOf(s.Addresses, "floating"), Groups: []string{},
		VolumeIDs: []string{}, Tags: []string{}, Locked: s.Locked != nil && *s.Locked}
	for _, group := range s.SecurityGroups {
		if name := textOf(group["name"]); !slices.Contains(v.Groups, name) { // each port repeats them
			v.Groups = append(v.Groups, name)
		}
	}
	for _, volume := range s.AttachedVolumes {
		v.VolumeIDs = append(v.VolumeIDs, volume.ID)
	}
	if s.Tags != nil {
		v.Tags = *s.Tags
	}
	return v
}

func (v *instanceView) markedAddresses() (marked []string) {
	for _, address := range v.Addresses {
		marked = append(marked, address+pick(slices.Contains(v.FloatingIPs, address), " (floating)", ""))
	}
	return marked
}

func textOf(v any) string {
	text, _ := v.(string)
	return text
}

func numberOf(v any) int64 {
	number, _ := v.(float64)
	return int64(number)
}

// addressesOf flattens the compute API's {"network": [{"addr": ...}]}. A kind selects fixed or
// floating ones.
func addressesOf(networks map[string]any, kind string) []string {
	found := []string{}
	for _, name := range slices.Sorted(maps.Keys(networks)) {
		entries, _ := networks[name].([]any)
		for _, entry := range entries {
			if fields, ok := entry.(map[string]any); ok && (kind == "" || fields["OS-EXT-IPS:type"] == kind) {
				found = append(found, name+"="+textOf(fields["addr"]))
			}
		}
	}
	return found
}

func (v *instanceView) state() string {
	if v.HostDown {
		return "UNKNOWN (host down" + pick(v.Task == "", "", ", "+v.Task) + ")"
	}
	if v.Task != "" {
		return v.Status + " (" + v.Task + ")"
	}
	return v.Status
}

// lastKnown marks a state that the instance's host cannot confirm.
func (v *instanceView) lastKnown(state string) string {
	return pick(v.HostDown, "unknown (was "+state+")", state)
}

// details returns the lines of `instance status`. names has those of the image and the volumes by id.
func (v *instanceView) details(names map[string]string) [][2]string {
	named := func(ids ...string) string {
		for i, id := range ids {
			ids[i] = pick(names[id] == "", id, names[id]+" ("+id+")")
		}
		return joined(ids)
	}
	power := v.Power
	if v.PowerReason != "" {
		power += " (" + v.PowerReason + ")"
	}
	return append([][2]string{
		{"ID", v.ID}, {"Name", v.Name}, {"Status", v.state()}, {"VM state", v.lastKnown(v.VMState)},
		{"Power", v.lastKnown(power)}, {"Fault", v.Fault},
		{"Flavor", fmt.Sprintf("%s: %d VCPUs, %d MiB memory, %d GiB disk", v.Flavor, v.VCPUs, v.MemoryMiB, v.DiskGiB)},
		{"Image", named(v.ImageID)}, {"Volumes", named(slices.Clone(v.VolumeIDs)...)}, {"Locked", yesNo(v.Locked)},
		{"Host", v.Host}, {"Zone", v.Zone}, {"Project", v.ProjectID}, {"User", v.UserID}, {"Key", v.KeyName},
		{"Addresses", joined(v.markedAddresses())}, {"Groups", joined(v.Groups)}, {"Tags", joined(v.Tags)},
		{"Metadata", cellText(v.Metadata)}, {"Created", moment(v.Created)}, {"Updated", moment(v.Updated)},
	}, pick(v.Region == "", nil, [][2]string{{"Region", v.Region}})...)
}
