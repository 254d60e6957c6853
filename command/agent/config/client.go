package config

import (
	"encoding/json"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/configdrive"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
)

// Client is the client block: a compute host.
type Client struct {
	// This agent is a client: a compute host.
	Enabled bool `hcl:"enabled,optional"`

	Gossip `json:"-"`

	// The driver of this host; exactly one. `libvirt`, `hyperv` and `fake` are built in, any other
	// needs a `plugin` block with `path`. On Windows the default is `hyperv`.
	Drivers []string `hcl:"drivers,optional" default:"libvirt"`
	// Absolute path for the host's id, its image cache, and the records that the agent needs to
	// find running drivers again.
	StateDir string `hcl:"state_dir,optional" unset:"client below data_dir"`
	// Measure this machine's processors once a minute (Linux only): frequency, and times and shares
	// of user, kernel, idle and I/O wait. The values are part of the host's record and of the
	// notification `metrics.update`. The dashboard shows the use of processors and memory. Each
	// measurement changes the replicated state. Nova's `compute_monitors = cpu.virt_driver`.
	CPUMetrics bool `hcl:"cpu_metrics,optional"`
	// With `drivers = ["fake"]`: number of hosts to simulate in one process, named `NAME-1`,
	// `NAME-2` and so on. 0 means one host, this machine.
	SimulatedHosts int `hcl:"simulated_hosts,optional" min:"0"`
	// Hosts that the driver controls from this machine, which is then no host itself, for example
	// [bare metal](bare-metal.md). For a driver of its own program that has only switch ports.
	Hosts []string `hcl:"hosts,optional"`
	// File system of new [config drives](guest-data.md): `iso9660`, a CD-ROM, or `vfat`, a disk
	// (not with `hyperv`).
	ConfigDriveFormat string `hcl:"config_drive_format,optional" default:"iso9660"`
	// New config drives of guests on a subnet without DHCP also have Debian's
	// [`/etc/network/interfaces`](guest-data.md#static-addresses-for-older-images). Nova: `flat_injected`.
	ConfigDriveInterfaces bool `hcl:"config_drive_interfaces,optional"`
	// The directory in which libvirt and QEMU look for certificates, usually `/etc/pki`. The agent keeps those of
	// [live migration](live-migration.md#certificates) there. It needs `tls.auto`. `kilonova init` and `join` set it.
	MigrationPKIDir string `hcl:"migration_pki_dir,optional" unset:"none"`
	// After a reboot of this machine, start the guests of ACTIVE instances again. Nova does
	// not by default.
	ResumeGuests bool `hcl:"resume_guests_state_on_host_boot,optional" default:"true"`
	// For the RBD volumes of an [external Cinder](external-cinder.md): absolute paths of files with a
	// key of Ceph, each by Cinder's `rbd_secret_uuid` or `rbd_user`: `{ cinder = "/etc/kilonova/key" }`.
	CephKeyFiles map[string]string `hcl:"ceph_key_files,optional"`
	// Processors that instances with the CPU policy `dedicated` or `mixed` get for themselves, for
	// example `"4-15,^8"`. See [Placement inside hosts](placement.md).
	CPUDedicatedSet string `hcl:"cpu_dedicated_set,optional"`
	// Processors that all other instances share.
	CPUSharedSet string `hcl:"cpu_shared_set,optional" unset:"all that are not dedicated"`
	// PCI devices that instances can be given, for example `["vendor_id=10de,product_id=1db4"]`.
	// Other keys are `address`, which may have wildcards, and `device_type`. With
	// `physical_network=NAME` an entry offers virtual functions to SR-IOV ports on that network.
	DeviceSpec []string `hcl:"device_spec,optional"`
	// Types of mediated devices (vGPUs), each with the devices to make them on, selected as in
	// `device_spec`: `{ nvidia-35 = "address=0000:84:00.0" }`.
	MediatedTypes map[string]string `hcl:"mediated_types,optional"`

	Offer hardware.Offer `json:"-"` // the four settings above, parsed

	Reserved Reserved `hcl:"reserved,block"`
	Network  Network  `hcl:"network,block"`
	VeNCrypt VeNCrypt `hcl:"vencrypt,block"`
	Volumes  Volumes  `hcl:"volumes,block"`
	ImageRBD ImageRBD `hcl:"image_rbd,block"`
}

// Volumes is the volumes block within client: the host's [volume store](storage.md). With the fake
// driver the store keeps no data.
type Volumes struct {
	// This host stores volumes, and its instances can use volumes. A Hyper-V host has no store.
	Enabled bool `hcl:"enabled,optional" default:"true"`
	// Number of hosts that keep a new volume whose type has no extra spec `kilonova:copies`. Set it
	// alike on all hosts.
	Copies int `hcl:"copies,optional" default:"1" min:"1" max:"3"`
	// Absolute path for the data of volumes.
	Dir string `hcl:"dir,optional" unset:"volumes below state_dir"`
	// Absolute path for the sockets of volumes. The hypervisor's user must be able to enter its parents.
	// Changing it disconnects running guests from their volumes. AppArmor needs a rule for a path outside
	// /run/kilonova/volumes.
	RunDir string `hcl:"run_dir,optional" unset:"below /run/kilonova/volumes, or below state_dir without root"`
	// Limit in MiB per second for each rebuild of a copy and each merge of a deleted snapshot.
	RebuildMiBPerSecond int `hcl:"rebuild_mib_per_second,optional" default:"100" min:"1"`
	// Space in GiB that must be free in the file system of `dir`, or of an `nfs` block, for it to take a
	// new volume, if that is more than the [reserve](disk-space.md).
	ReserveGiB int `hcl:"reserve_gib,optional" min:"0"`
	// First TCP port on which other hosts reach the volumes of this one (NBD with TLS). Each volume
	// that another host uses takes a port or two.
	MinPort int `hcl:"min_port,optional" default:"20000" min:"1024" max:"65535"`
	// Last such port.
	MaxPort int `hcl:"max_port,optional" default:"24999" min:"1024" max:"65535"`

	Ceph []Ceph `hcl:"ceph,block" json:"ceph"`
	NFS  []NFS  `hcl:"nfs,block" json:"nfs"`
}

// Ceph is a ceph block within volumes: a store in a pool of [Ceph](shared-storage.md#ceph). The label is
// the store's name, and must stand for the same pool on all hosts.
type Ceph struct {
	Name string `hcl:"name,label"`
	// Name of the pool.
	Pool string `hcl:"pool,optional" unset:"required"`
	// User of Ceph, without `client.`.
	User string `hcl:"user,optional" default:"kilonova"`
	// Absolute path of Ceph's configuration, which names the monitors.
	ConfigFile string `hcl:"config_file,optional" default:"/etc/ceph/ceph.conf"`
	// Absolute path of the user's keyring.
	KeyringFile string `hcl:"keyring_file,optional" unset:"where Ceph looks for it"`
}

// NFS is an nfs block within volumes: a store in a [directory that hosts share](shared-storage.md#nfs).
// The label is the store's name, and must stand for the same directory on all hosts.
type NFS struct {
	Name string `hcl:"name,label"`
	// Absolute path of a directory in a file system that you have mounted. It is not created.
	Dir string `hcl:"dir,optional" unset:"required"`
}

// Network is the network block within client: how instances of this host are connected. The fake
// driver ignores it.
type Network struct {
	// IP address at which other hosts send the packets of networks to this one (VXLAN, UDP port
	// 4789).
	TunnelAddress string `hcl:"tunnel_address,optional" unset:"the address that others reach RPC at"`
	// Physical networks that this host is connected to, each with its bridge: `{ provider = "br0"
	// }`. Networks of the types `flat` and `vlan` name one of them. The bridge belongs to the
	// machine; the agent does not change its settings. With `hyperv` it is the name of a virtual switch.
	BridgeMappings map[string]string `hcl:"bridge_mappings,optional"`
	// Makes this machine the gateway of the physical network `public`, with this IPv4 address and
	// prefix length: `"172.24.4.1/24"`. The agent makes the bridge `kilonova0` for it, turns on
	// `net.ipv4.ip_forward`, and gives packets from that network the machine's address. Set it on one
	// host only.
	NATAddress string `hcl:"nat_address,optional" unset:"none; 172.24.4.1/24 with -dev, unless public has a bridge"`
}

// PublicNetwork is the name of the physical network behind NATAddress, and of the external network of
// a new cloud.
const PublicNetwork = "public"

// DefaultNATAddress is the NATAddress of a development agent and of `kilonova init`.
const DefaultNATAddress = "172.24.4.1/24"

// NAT returns NATAddress. It is invalid if there is none.
func (n Network) NAT() netip.Prefix {
	p, _ := netip.ParsePrefix(n.NATAddress)
	return p
}

// Bridges returns the bridge of each physical network: BridgeMappings, and that of NATAddress.
func (n Network) Bridges() map[string]string {
	bridges := map[string]string{}
	maps.Copy(bridges, n.BridgeMappings)
	if n.NATAddress != "" {
		bridges[PublicNetwork] = network.NATBridge
	}
	return bridges
}

// Reserved is the reserved block within client.
type Reserved struct {
	// Processors.
	VCPUs int `hcl:"vcpus,optional" min:"0" reload:"true"`
	// Memory in MiB.
	MemoryMiB int `hcl:"memory_mib,optional" unset:"512, or 0 with hosts or the fake driver" min:"0" reload:"true"`
	// Disk in GiB.
	DiskGiB int `hcl:"disk_gib,optional" min:"0" reload:"true"`
}

// Resources returns the reserved resources as the scheduler counts them.
func (r Reserved) Resources() instances.Resources {
	return instances.Resources{VCPUs: int64(r.VCPUs), MemoryMiB: int64(r.MemoryMiB), DiskGiB: int64(r.DiskGiB)}
}

// Plugin is a plugin block: a driver's program and settings.
type Plugin struct {
	Name string `hcl:"name,label"`
	// Absolute path of the driver's program.
	Path string `hcl:"path,optional" unset:"built in" reload:"true"`
	// Arguments of the program. A built-in driver takes none.
	Args []string `hcl:"args,optional" reload:"true"`

	Settings Settings        `hcl:"config,block" json:"-"`
	Config   json.RawMessage `json:"config" secret:"true"` // Settings with the defaults, as a JSON object
}

// Settings is the config block within plugin. It takes attributes of any name and hands them to the
// driver as JSON. Only the driver knows which of them are secret, so Sanitized hides all values.
type Settings map[string]any

// Command returns the command line of the driver, or nil for a built-in one: the agent then starts
// its own program as `kilonova driver NAME`.
func (p Plugin) Command() []string {
	if p.Path == "" {
		return nil
	}
	return append([]string{p.Path}, p.Args...)
}

// Plugin returns the plugin of a driver; without a block its settings are empty.
func (c *Config) Plugin(name string) Plugin {
	for _, p := range c.Plugins {
		if p.Name == name {
			return p
		}
	}
	return Plugin{Name: name, Config: json.RawMessage("{}")}
}

func (r *resolver) client() {
	c := &r.config.Client
	if !r.isSet("client.state_dir") {
		c.StateDir = filepath.Join(r.config.DataDir, "client")
	} else if r.config.RunsClient() && r.absolute("client.state_dir", c.StateDir) {
		r.writable("client.state_dir", c.StateDir)
	}
	if dir := c.MigrationPKIDir; dir != "" && r.absolute("client.migration_pki_dir", dir) && c.Enabled &&
		!slices.Contains(c.Drivers, "libvirt") {
		r.errorf("client.migration_pki_dir", "only the driver libvirt has such certificates")
	}
	if f := configdrive.Format(c.ConfigDriveFormat); f != configdrive.ISO9660 && f != configdrive.VFAT {
		r.errorf("client.config_drive_format", `invalid format %q (want "iso9660" or "vfat")`, f)
	}
	for _, file := range c.CephKeyFiles {
		if !r.absolute("client.ceph_key_files", file) || !r.config.RunsClient() {
			continue
		}
		if _, err := os.Stat(file); err != nil {
			r.errorf("client.ceph_key_files", "cannot read a key: %v", err)
		}
	}
	r.hardware(c)
	if c.Enabled {
		r.drivers()
		r.network(&c.Network)
		r.hyperV(c)
		r.hosts(c)
	}
	if r.config.RunsClient() {
		r.veNCrypt(c.VeNCrypt)
	}
	r.volumes(c)
}

func (r *resolver) volumes(c *Client) {
	v := &c.Volumes
	if !r.isSet("client.volumes.dir") {
		v.Dir = filepath.Join(c.StateDir, "volumes")
	} else if r.config.RunsClient() && v.Enabled && r.absolute("client.volumes.dir", v.Dir) {
		r.writable("client.volumes.dir", v.Dir)
	}
	if v.RunDir != "" {
		r.absolute("client.volumes.run_dir", v.RunDir)
	}
	if v.MaxPort < v.MinPort {
		r.errorf("client.volumes.max_port", "invalid port %d (want at least min_port, which is %d)", v.MaxPort,
			v.MinPort)
	}
	r.sharedStores(v)
}

func (r *resolver) sharedStores(v *Volumes) {
	taken := map[string]bool{"local": true, "fake": true}
	named := func(kind, name string) (own string) {
		if own = r.labelled("client.volumes."+kind, name); taken[name] {
			r.errorf(own, "the name %q is taken by another store (want a name of its own, for example %q)", name,
				kind+"-1")
		}
		taken[name] = true
		return own
	}
	for _, c := range v.Ceph {
		own := named("ceph", c.Name)
		if c.Pool == "" {
			r.errorf(JoinPath(own, "pool"), "missing (want the name of a pool of Ceph)")
		}
		r.absolute(JoinPath(own, "config_file"), c.ConfigFile)
		if c.KeyringFile != "" {
			r.absolute(JoinPath(own, "keyring_file"), c.KeyringFile)
		}
	}
	for _, n := range v.NFS {
		r.absolute(JoinPath(named("nfs", n.Name), "dir"), n.Dir)
	}
}

func (r *resolver) network(n *Network) {
	if _, err := netip.ParseAddr(n.TunnelAddress); err != nil && n.TunnelAddress != "" {
		r.errorf("client.network.tunnel_address", "invalid address %q (want an IP address of this machine)",
			n.TunnelAddress)
	}
	mapped := n.BridgeMappings[PublicNetwork] != ""
	drivers := r.config.Client.Drivers
	gateway := !slices.Contains(drivers, HyperV) && len(r.config.Client.Hosts) == 0
	if r.config.Dev && !mapped && gateway && !r.isSet("client.network.nat_address") {
		n.NATAddress = DefaultNATAddress
	}
	switch nat := n.NAT(); {
	case n.NATAddress == "":
	case !nat.Addr().Is4() || nat.Bits() > 29 || nat == nat.Masked() || !nat.Addr().IsGlobalUnicast():
		r.errorf("client.network.nat_address", "invalid address %q (want an IPv4 address of the gateway with a "+
			"prefix length of at most 29, for example %q)", n.NATAddress, DefaultNATAddress)
	case mapped:
		r.errorf("client.network.nat_address", "conflicts with the bridge of %s in bridge_mappings (want one of them)",
			PublicNetwork)
	}
	// Other drivers may have virtual switches, with any name.
	devices := slices.Contains(drivers, "libvirt") || slices.Contains(drivers, "fake")
	for _, physical := range slices.Sorted(maps.Keys(n.BridgeMappings)) {
		bridge := n.BridgeMappings[physical]
		if bridge == "" || devices && (len(bridge) > 15 || strings.ContainsAny(bridge, "/ ")) {
			r.errorf("client.network.bridge_mappings", "invalid bridge %q of %s (want the name of a network device)",
				bridge, physical)
		}
	}
}

// HyperV is the name of the driver for Hyper-V.
const HyperV = "hyperv"

// hyperV refuses the settings that cannot work with that driver.
func (r *resolver) hyperV(c *Client) {
	if !slices.Contains(c.Drivers, HyperV) {
		return
	}
	if configdrive.Format(c.ConfigDriveFormat) == configdrive.VFAT {
		r.errorf("client.config_drive_format", `the driver hyperv attaches config drives as DVDs (want "iso9660")`)
	}
	if c.Network.NATAddress != "" {
		r.errorf("client.network.nat_address", "a host with the driver hyperv is no gateway (want it on a Linux host)")
	}
	if c.Network.TunnelAddress != "" {
		r.errorf("client.network.tunnel_address", "a host with the driver hyperv carries no VXLAN networks (want none)")
	}
	if len(c.Volumes.Ceph)+len(c.Volumes.NFS) > 0 {
		r.errorf("client.volumes", "a host with the driver hyperv has no volume stores (want no ceph and nfs blocks)")
	}
}

// hosts checks the names of remote hosts, and refuses the settings that are about this machine.
func (r *resolver) hosts(c *Client) {
	const path = "client.hosts"
	if len(c.Hosts) == 0 {
		return
	}
	for i, name := range c.Hosts {
		same := func(other string) bool { return strings.EqualFold(name, other) }
		if name == "id" { // the hosts' files are beside the one of their ids
			r.errorf(path, "the name %q is reserved (want another one)", name)
		} else if !nameForm.MatchString(name) || slices.ContainsFunc(c.Hosts[:i], same) {
			r.errorf(path, "invalid name %q (want letters, digits, dots, dashes and underscores, and each name once)",
				name)
		}
	}
	if slices.ContainsFunc(c.Drivers, func(name string) bool { return slices.Contains(r.system.drivers, name) }) {
		r.errorf(path, "the built-in drivers control only this machine (want another driver, for example redfish)")
	}
	if c.Network.NATAddress != "" || c.Network.TunnelAddress != "" || c.CPUMetrics {
		r.errorf(path, "conflicts with nat_address, tunnel_address and cpu_metrics (want them on other agents)")
	}
}

func (r *resolver) drivers() {
	const path = "client.drivers"
	names := r.config.Client.Drivers
	if len(names) != 1 {
		r.errorf(path, "invalid number of drivers %d (want exactly one, for example [\"libvirt\"]: each driver would "+
			"offer the whole machine)", len(names))
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if !slices.Contains(r.system.drivers, name) && r.config.Plugin(name).Path == "" {
			r.errorf(path, "unknown driver %q (want %s, or one with a block plugin %q { path = \"/path/of/program\" })",
				name, strings.Join(r.system.drivers, ", "), name)
		}
	}
	if r.config.Client.SimulatedHosts > 0 && !slices.Equal(names, []string{"fake"}) {
		r.errorf("client.simulated_hosts", `only the fake driver simulates hosts (want drivers = ["fake"])`)
	}
}

// plugins checks the plugin blocks and adds one for each driver that has none.
func (r *resolver) plugins() {
	c := r.config
	for i := range c.Plugins {
		r.plugin(&c.Plugins[i])
	}
	for _, name := range c.Client.Drivers {
		if c.Client.Enabled && !slices.ContainsFunc(c.Plugins, func(p Plugin) bool { return p.Name == name }) {
			c.Plugins = append(c.Plugins, Plugin{Name: name, Config: r.driverConfig(name, nil)})
		}
	}
	slices.SortFunc(c.Plugins, func(a, b Plugin) int { return strings.Compare(a.Name, b.Name) })
}

func (r *resolver) plugin(p *Plugin) {
	path := PluginPath(p.Name)
	if !nameForm.MatchString(p.Name) {
		r.errorf(path, "invalid plugin name %q (want letters, digits, dots, dashes and underscores, for example "+
			"\"libvirt\")", p.Name)
	}
	p.Config = r.driverConfig(p.Name, p.Settings)
	switch {
	case r.config.Only == ServerRole: // its user may not see the program
	case r.isSet(JoinPath(path, "path")):
		r.program(JoinPath(path, "path"), p.Path)
	case !slices.Contains(r.system.drivers, p.Name):
		r.errorf(path, "unknown driver without a path (want path = \"/path/of/program\", or one of %s)",
			strings.Join(r.system.drivers, ", "))
	case len(p.Args) > 0:
		r.errorf(JoinPath(path, "args"), "a built-in driver takes no arguments (its settings belong in config { })")
	}
}

func (r *resolver) program(path, file string) {
	if !r.absolute(path, file) {
		return
	}
	if info, err := os.Stat(file); err != nil {
		r.errorf(path, "%s: %v", file, withoutPath(err))
	} else if !info.Mode().IsRegular() {
		r.errorf(path, "%s is not a regular file (want the driver's program)", file)
	}
}

// driverConfig returns the settings of a driver as JSON.
func (r *resolver) driverConfig(driver string, set Settings) json.RawMessage {
	text, err := set.JSON()
	if err != nil {
		r.errorf(JoinPath(PluginPath(driver), "config"), "%v", err)
		return json.RawMessage("{}")
	}
	return text
}

// JSON returns the settings as a driver gets them. Without settings it is an object without keys.
func (s Settings) JSON() (json.RawMessage, error) {
	if s == nil {
		return json.RawMessage("{}"), nil
	}
	return json.Marshal(s)
}

// ReadDriverSettings reads the settings of one driver from a configuration file. The other settings
// in the file are parsed but not checked.
func ReadDriverSettings(path, driver string) (json.RawMessage, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	l := newLoader()
	if l.parse(path, text); len(l.problems) > 0 {
		return nil, l.problems
	}
	return l.config.Plugin(driver).Settings.JSON()
}
