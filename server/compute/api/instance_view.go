package api

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// shape selects one of Nova's detailed views of an instance.
type shape uint8

const (
	shapeDetail  shape = iota // an element of GET /servers/detail
	shapeShow                 // GET /servers/{id}: server_groups from 2.71 on
	shapeUpdate               // PUT /servers/{id}: before 2.75 without the fields of extensions
	shapeRebuild              // like shapeUpdate, with key_name from 2.54 and user_data from 2.57 on
)

// viewer encodes instances for one request: for its microversion, its caller's rights and its URL.
// It caches what several instances have in common, such as hosts. It is not safe for concurrent
// use.
type viewer struct {
	version  httpapi.Microversion
	admin    bool
	extended bool // show os-extended-server-attributes
	status   bool // show host_status
	rd       state.Reader
	self     string // start of the links to instances, with an open quote: `"http://…/servers/`
	bookmark string // like self, without the version
	image    string
	flavor   string
	hosts    map[structs.HostID]*instances.Host
	hostIDs  map[hostKey]string
	// connected and hasVolumes report whether any instance of the cluster has an interface or a volume.
	connected, hasVolumes bool
	// ports are those of the instance that appendDetail is at.
	ports []*networks.Port
}

type hostKey struct {
	project structs.ProjectID
	host    string
}

func newViewer(r *httpapi.Request, rd state.Reader) *viewer {
	return viewerFor(r.Caller, rd, viewOf(r, r.RootURL()))
}

func viewerFor(caller policy.Caller, rd state.Reader, v compute.View) *viewer {
	open := func(href string) string {
		return strings.TrimSuffix(string(body.AppendString(nil, href)), `"`)
	}
	return &viewer{version: httpapi.Microversion(v.Version), admin: caller.IsAdmin(),
		extended: caller.Can(ruleExtended, caller.Own()), status: caller.Can(ruleHostStatus, caller.Own()), rd: rd,
		self: open(v.Self + "servers/"), bookmark: open(v.Bookmark + "servers/"),
		image: open(v.Bookmark + "images/"), flavor: open(v.Bookmark + "flavors/"),
		hosts: map[structs.HostID]*instances.Host{}, hostIDs: map[hostKey]string{},
		connected: networks.AnyDevice(rd), hasVolumes: volumes.AnyDisk(rd)}
}

// host returns a host, or nil if the id is "" or unknown.
func (w *viewer) host(id structs.HostID) *instances.Host {
	if id == "" {
		return nil
	}
	h, ok := w.hosts[id]
	if !ok {
		h = instances.GetHost(w.rd, id)
		w.hosts[id] = h
	}
	return h
}

// hostID returns hostIDOf from the cache.
func (w *viewer) hostID(p structs.ProjectID, host string) string {
	if host == "" {
		return ""
	}
	k := hostKey{p, host}
	id, ok := w.hostIDs[k]
	if !ok {
		id = hostIDOf(p, host)
		w.hostIDs[k] = id
	}
	return id
}

// hostIDOf returns the SHA-224 of a project and a host's name, as in Nova. It hides the name from
// users, but shows them which instances of a project are on the same host.
func hostIDOf(p structs.ProjectID, host string) string {
	if host == "" {
		return ""
	}
	sum := sha256.Sum224([]byte(string(p) + host))
	return hex.EncodeToString(sum[:])
}

func (w *viewer) appendLinks(b []byte, id string) []byte {
	b = append(body.AppendField(b, "links"), `[{"rel":"self","href":`...)
	b = append(append(append(b, w.self...), id...), `"},{"rel":"bookmark","href":`...)
	return append(append(append(b, w.bookmark...), id...), `"}]`...)
}

// appendBasic appends an element of GET /servers.
func (w *viewer) appendBasic(b []byte, i *instances.Instance) []byte {
	b = append(b, '{')
	b = body.AppendStringField(b, "id", string(i.ID))
	b = body.AppendStringField(b, "name", i.Name)
	return append(w.appendLinks(b, string(i.ID)), '}')
}

// appendDetail appends a detailed view of an instance as the microversion shows it (api-ref, Show
// Server Details).
func (w *viewer) appendDetail(b []byte, i *instances.Instance, s shape) []byte {
	if w.connected {
		w.ports = networks.DevicePorts(w.rd, string(i.ID))
	}
	b = append(b, '{')
	full := s < shapeUpdate || w.version >= 75
	b = w.appendBase(b, i, full)
	if full {
		b = w.appendExtended(b, i, s)
	}
	b = w.appendVersioned(b, i, s, full)
	if s == shapeRebuild {
		b = w.appendRebuilt(b, i, full)
	}
	return append(b, '}')
}

// appendRebuilt appends the fields that only the response to a rebuild has.
func (w *viewer) appendRebuilt(b []byte, i *instances.Instance, full bool) []byte {
	if w.version >= 54 && !full {
		b = body.AppendNullable(b, "key_name", i.KeyName)
	}
	if w.version >= 57 {
		b = body.AppendNullable(b, "user_data", base64.StdEncoding.EncodeToString(i.UserData))
	}
	return b
}

// appendBase appends the fields that all detailed views have had since 2.1.
func (w *viewer) appendBase(b []byte, i *instances.Instance, full bool) []byte {
	status := compute.StatusOf(i.VM, i.Task)
	b = body.AppendStringField(b, "id", string(i.ID))
	b = body.AppendStringField(b, "name", i.Name)
	b = body.AppendStringField(b, "status", status)
	b = body.AppendStringField(b, "tenant_id", string(i.ProjectID))
	b = body.AppendStringField(b, "user_id", string(i.UserID))
	b = body.AppendMap(body.AppendField(b, "metadata"), i.Metadata)
	b = body.AppendStringField(b, "hostId", w.hostID(i.ProjectID, i.Host))
	b = w.appendImage(b, i)
	b = w.appendFlavor(b, &i.Flavor)
	b = body.AppendTime(b, "created", body.SecondsLayout, i.CreatedAt)
	b = body.AppendTime(b, "updated", body.SecondsLayout, i.UpdatedAt)
	b = w.appendAddresses(body.AppendField(b, "addresses"), i, full)
	b = body.AppendStringField(b, "accessIPv4", i.AccessIPv4)
	b = body.AppendStringField(b, "accessIPv6", i.AccessIPv6)
	b = w.appendLinks(b, string(i.ID))
	b = body.AppendStringField(b, "OS-DCF:diskConfig", i.DiskConfig)
	if compute.ShowsProgress(status) {
		b = body.AppendIntField(b, "progress", int64(i.Progress))
	}
	if i.Fault != nil && compute.ShowsFault(status) {
		b = w.appendFault(b, i.Fault)
	}
	return b
}

// appendAddresses appends the addresses of an instance by network, in the order of its interfaces. As in
// Nova, there are none while it is being built.
func (w *viewer) appendAddresses(b []byte, i *instances.Instance, full bool) []byte {
	b = append(b, '{')
	if !w.connected || i.VM == instances.VMBuilding {
		return append(b, '}')
	}
	list := compute.InterfacesWith(w.rd, i.ID, w.ports)
	for n, of := range list {
		if slices.ContainsFunc(list[:n], func(o compute.Interface) bool { return o.Network == of.Network }) {
			continue // the first interface of the network has them all
		}
		b = append(body.AppendField(b, of.Network), '[')
		for _, nic := range list[n:] {
			if nic.Network != of.Network {
				continue
			}
			for _, ip := range nic.FixedIPs {
				b = appendAddress(b, ip.Address, nic.MAC, "fixed", full)
				for _, f := range ip.Floating {
					b = appendAddress(b, f, nic.MAC, "floating", full)
				}
			}
		}
		b = append(b, ']')
	}
	return append(b, '}')
}

func appendAddress(b []byte, address, mac, kind string, full bool) []byte {
	if b[len(b)-1] == '}' {
		b = append(b, ',')
	}
	b = append(b, '{')
	b = body.AppendIntField(b, "version", int64(viewAddress(address).Version))
	b = body.AppendStringField(b, "addr", address)
	if !full {
		return append(b, '}')
	}
	b = body.AppendStringField(b, "OS-EXT-IPS:type", kind)
	return append(body.AppendStringField(b, "OS-EXT-IPS-MAC:mac_addr", mac), '}')
}

// appendSecurityGroups appends the names of the groups of an instance. As in Nova, the field is
// missing if there is none.
func (w *viewer) appendSecurityGroups(b []byte, i *instances.Instance) []byte {
	if !w.connected {
		return b
	}
	names := networks.DeviceGroupNames(w.rd, i.ID, w.ports)
	if len(names) == 0 {
		return b
	}
	b = append(body.AppendField(b, "security_groups"), '[')
	for _, name := range names {
		if b[len(b)-1] == '}' {
			b = append(b, ',')
		}
		b = append(body.AppendStringField(append(b, '{'), "name", name), '}')
	}
	return append(b, ']')
}

func (w *viewer) appendVolumes(b []byte, i *instances.Instance) []byte {
	b = append(body.AppendField(b, "os-extended-volumes:volumes_attached"), '[')
	if !w.hasVolumes {
		return append(b, ']')
	}
	for a := range volumes.InstanceDisks(w.rd, i.ID) {
		if b[len(b)-1] == '}' {
			b = append(b, ',')
		}
		b = body.AppendStringField(append(b, '{'), "id", string(a.VolumeID))
		if w.version >= 3 {
			b = strconv.AppendBool(body.AppendField(b, "delete_on_termination"), a.Disk.DeleteOnTermination)
		}
		b = append(b, '}')
	}
	return append(b, ']')
}

func (w *viewer) appendFault(b []byte, f *instances.Fault) []byte {
	b = append(body.AppendField(b, "fault"), '{')
	b = body.AppendIntField(b, "code", int64(f.Code))
	b = body.AppendTime(b, "created", body.SecondsLayout, f.At)
	b = body.AppendStringField(b, "message", f.For(w.admin))
	if f.Details != "" && (w.admin || f.Code != 500) {
		b = body.AppendStringField(b, "details", f.Details)
	}
	return append(b, '}')
}

func (w *viewer) appendImage(b []byte, i *instances.Instance) []byte {
	b = body.AppendField(b, "image")
	if i.ImageID == "" { // booted from a volume
		return append(b, `""`...)
	}
	b = append(b, '{')
	b = body.AppendStringField(b, "id", string(i.ImageID))
	b = append(body.AppendField(b, "links"), `[{"rel":"bookmark","href":`...)
	b = append(append(append(b, w.image...), i.ImageID...), `"}]`...)
	if w.version >= 98 {
		b = appendImageProperties(body.AppendField(b, "properties"), i.ImageProps)
	}
	return append(b, '}')
}

func (w *viewer) appendFlavor(b []byte, f *instances.Flavor) []byte {
	b = append(body.AppendField(b, "flavor"), '{')
	if w.version < 47 {
		b = body.AppendStringField(b, "id", string(f.ID))
		b = append(body.AppendField(b, "links"), `[{"rel":"bookmark","href":`...)
		return append(append(append(b, w.flavor...), f.ID...), `"}]}`...)
	}
	b = body.AppendIntField(b, "vcpus", int64(f.VCPUs))
	b = body.AppendIntField(b, "ram", f.MemoryMiB)
	b = body.AppendIntField(b, "disk", f.RootGiB)
	b = body.AppendIntField(b, "ephemeral", f.EphemeralGiB)
	b = body.AppendIntField(b, "swap", f.SwapMiB)
	b = body.AppendStringField(b, "original_name", f.Name)
	return append(body.AppendMap(body.AppendField(b, "extra_specs"), f.ExtraSpecs), '}')
}

// appendExtended appends the fields of Nova's former extensions, which GET always has, and PUT
// since 2.75.
func (w *viewer) appendExtended(b []byte, i *instances.Instance, s shape) []byte {
	b = body.AppendStringField(b, "OS-EXT-AZ:availability_zone", compute.ZoneOf(i))
	b = body.AppendStringField(b, "config_drive", compute.ConfigDriveText(i))
	b = body.AppendNullable(b, "key_name", i.KeyName)
	b = body.AppendTime(b, "OS-SRV-USG:launched_at", body.MicrosLayout, i.LaunchedAt)
	b = body.AppendTime(b, "OS-SRV-USG:terminated_at", body.MicrosLayout, i.TerminatedAt)
	b = body.AppendNullable(b, "OS-EXT-STS:task_state", string(i.Task))
	b = body.AppendStringField(b, "OS-EXT-STS:vm_state", string(i.VM))
	b = body.AppendIntField(b, "OS-EXT-STS:power_state", int64(i.Power))
	if i.StopOnPartition { // only then, because strict clients know only Nova's keys
		b = body.AppendStringField(b, "kilonova:on_partition", string(i.OnPartition()))
	}
	b = w.appendVolumes(b, i)
	b = w.appendSecurityGroups(b, i)
	if w.extended {
		b = w.appendAdmin(b, i, s)
	} else if w.version >= 90 {
		b = body.AppendStringField(b, "OS-EXT-SRV-ATTR:hostname", i.Hostname)
	}
	return b
}

// appendAdmin appends the fields that need the rule os-extended-server-attributes, which only
// administrators pass by default.
func (w *viewer) appendAdmin(b []byte, i *instances.Instance, s shape) []byte {
	node := ""
	h := w.host(i.HostID)
	if h != nil {
		node = compute.NodeName(h)
	}
	b = body.AppendNullable(b, "OS-EXT-SRV-ATTR:host", i.Host)
	b = body.AppendNullable(b, "OS-EXT-SRV-ATTR:hypervisor_hostname", node)
	if i.Machine != nil && i.Machine.Name != "" {
		b = body.AppendStringField(b, "OS-EXT-SRV-ATTR:instance_name", i.HypervisorName())
	} else { // the same without an allocation
		b = append(body.AppendField(b, "OS-EXT-SRV-ATTR:instance_name"), `"instance-`...)
		b = append(appendHex8(b, uint64(i.Num)), '"')
	}
	if w.version >= 16 && w.status {
		b = body.AppendStringField(b, "host_status", hostStatus(i, h))
	}
	if w.version < 3 {
		return b
	}
	b = body.AppendStringField(b, "OS-EXT-SRV-ATTR:hostname", i.Hostname)
	b = body.AppendIntField(b, "OS-EXT-SRV-ATTR:launch_index", int64(i.LaunchIndex))
	b = body.AppendStringField(b, "OS-EXT-SRV-ATTR:reservation_id", i.ReservationID)
	b = body.AppendStringField(b, "OS-EXT-SRV-ATTR:kernel_id", i.ImageProps["kernel_id"])
	b = body.AppendStringField(b, "OS-EXT-SRV-ATTR:ramdisk_id", i.ImageProps["ramdisk_id"])
	b = body.AppendNullable(b, "OS-EXT-SRV-ATTR:root_device_name", compute.RootDevice(i, w.rd))
	if s == shapeRebuild { // appendRebuilt adds the user data
		return b
	}
	b = body.AppendField(b, "OS-EXT-SRV-ATTR:user_data")
	if len(i.UserData) == 0 {
		return append(b, "null"...)
	}
	b = append(b, '"')
	return append(base64.StdEncoding.AppendEncode(b, i.UserData), '"')
}

func appendHex8(b []byte, n uint64) []byte {
	for digits := uint64(0x10000000); digits > 1 && n < digits; digits >>= 4 {
		b = append(b, '0')
	}
	return strconv.AppendUint(b, n, 16)
}

// hostStatus returns Nova's status of an instance's host, which is that of its compute service.
func hostStatus(i *instances.Instance, h *instances.Host) string {
	switch {
	case i.HostID == "":
		return ""
	case h == nil:
		return "UNKNOWN"
	case h.ForcedDown:
		return "DOWN"
	case h.Disabled:
		return "MAINTENANCE"
	case h.Status == instances.HostDown:
		return "UNKNOWN"
	}
	return "UP"
}

// appendVersioned appends the fields that microversions have added for all users.
func (w *viewer) appendVersioned(b []byte, i *instances.Instance, s shape, full bool) []byte {
	if w.version >= 9 {
		b = body.AppendBoolField(b, "locked", i.Locked)
	}
	if w.version >= 19 {
		b = body.AppendPointer(b, "description", i.Description)
	}
	if w.version >= 26 {
		b = body.AppendStrings(body.AppendField(b, "tags"), i.Tags)
	}
	if w.version >= 63 {
		b = body.AppendField(b, "trusted_image_certificates")
		if len(i.TrustedCerts) == 0 {
			b = append(b, "null"...)
		} else {
			b = body.AppendStrings(b, i.TrustedCerts)
		}
	}
	if w.version >= 71 && s != shapeDetail {
		b = w.appendServerGroups(b, i)
	}
	if w.version >= 73 {
		b = body.AppendPointer(b, "locked_reason", i.LockedReason)
	}
	if w.version >= 96 && full {
		b = body.AppendNullable(b, "pinned_availability_zone", i.PinnedZone)
	}
	if w.version >= 100 {
		b = body.AppendField(b, "scheduler_hints")
		if len(i.SchedulerHints) == 0 {
			return append(b, "{}"...)
		}
		b = append(b, hintsView(i.SchedulerHints)...)
	}
	return b
}

// hintsView returns scheduler hints in Nova's format, in which every value is a list of strings.
func hintsView(stored []byte) []byte {
	var hints map[string]any
	d := json.NewDecoder(bytes.NewReader(stored))
	d.UseNumber() // keep all digits of numbers
	if d.Decode(&hints) != nil {
		return []byte("{}")
	}
	lists := make(map[string][]string, len(hints))
	for k, v := range hints {
		list, ok := v.([]any)
		if !ok {
			list = []any{v}
		}
		texts := make([]string, 0, len(list))
		for _, e := range list {
			texts = append(texts, hintText(e))
		}
		lists[k] = texts
	}
	b, err := json.Marshal(lists)
	if err != nil {
		return []byte("{}")
	}
	return b
}

func hintText(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	b, err := json.Marshal(v)
	if err != nil {
		return ""
	}
	return string(b)
}
