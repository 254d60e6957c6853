// Package guestdata renders what a guest can learn about itself: the files of the metadata service
// and of the config drive, in the layouts of OpenStack and of EC2.
//
// Both come from one Guest and the same functions. Guest.Find returns one file of the metadata
// service, Guest.Drive returns all files of the config drive. The answers depend on the Guest
// alone, except for random_seed in meta_data.json, which is new on every read.
package guestdata

import (
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DefaultDomain is the usual value of Guest.Domain, as in Nova.
const DefaultDomain = "novalocal"

// Guest is everything that a guest can learn about itself.
type Guest struct {
	ID            structs.InstanceID
	Num           int64 // the instance's small number, for its EC2 id
	ProjectID     structs.ProjectID
	Name          string
	Hostname      string
	Domain        string // appended to Hostname with a dot; "" for none
	LaunchIndex   int
	ReservationID string
	Zone          string // availability zone
	FlavorName    string
	ImageID       structs.ImageID // "" if the instance has no image
	KernelID      structs.ImageID // "" for none, as RamdiskID
	RamdiskID     structs.ImageID
	Key           *Key // nil for none
	UserData      []byte
	Files         []File
	Metadata      map[string]string
	DedicatedCPUs []int // numbers of the guest's CPUs that have a host CPU of their own

	// AdminPassword is only on the config drive.
	AdminPassword string
	// Password is what the guest has reported, encrypted with its key.
	Password string

	Disks          Disks
	Devices        []Device
	Interfaces     []Interface // in the order of the guest's devices
	SecurityGroups []string    // names

	Options instances.MetadataOptions
	EC2     EC2
	CRL     string // of the project's CA, if it has one

	// VendorData is the operator's JSON object for all guests. Empty or invalid data is {}.
	VendorData json.RawMessage
	// DynamicVendorData has one JSON value for each of the operator's vendor data services.
	DynamicVendorData map[string]json.RawMessage
	// AgentBuild says where the guest gets its agent; empty if no build fits.
	AgentBuild json.RawMessage `codec:",omitempty"`
	// Runner says that the guest has one. The host adds RunnerToken, which is only on the config drive.
	Runner      bool   `codec:",omitempty"`
	RunnerToken string `codec:"-"`
	// NetworkConfig is the text of InterfacesFile, which a host may add for a config drive.
	NetworkConfig []byte `codec:"-"`
}

// Key is the keypair that the guest's user chose.
type Key struct {
	Name string `json:"name"`
	Type string `json:"type"` // ssh or x509
	Data string `json:"data"` // public key or certificate
}

// File is a file with the path that it should have: in the guest, or on the config drive.
type File struct {
	Path string
	Body []byte
}

// Disks are the device names of the guest's disks, such as /dev/vda.
type Disks struct {
	Root      string
	Ephemeral []string
	Swap      string
	Volumes   []string // sorted
}

// Device types.
const (
	DeviceNIC   = "nic"
	DeviceDisk  = "disk"
	DeviceShare = "share"
)

// Device helps the guest find a device by its tags. Only devices with tags, a VLAN or a trusted
// virtual function should be listed.
type Device struct {
	Type    string // DeviceNIC, DeviceDisk or DeviceShare
	Bus     string // pci, usb, scsi, ide or xen; "" if unknown
	Address string // on the bus, such as 0000:00:02.0; "" if unknown
	Tags    []string

	MAC       string // of a NIC, as VLAN and VFTrusted
	VLAN      int    // 0 for none
	VFTrusted bool

	Serial string // of a disk, as Path
	Path   string

	ShareID  string // of a share, as ShareTag
	ShareTag string
}

// Interface is a network interface of the guest.
type Interface struct {
	PortID    structs.PortID
	NetworkID structs.NetworkID
	Device    string // name on the host, such as tap0123456789a; "" if unknown
	Type      string // Neutron's binding:vif_type, such as tap
	MAC       string
	MTU       int    // 0 if unknown
	Tag       string // "" for none
	// FixedIPs are the addresses of the port. Subnets has at least their subnets.
	FixedIPs       []networks.FixedIP
	Subnets        []networks.Subnet
	FloatingIPs    []netip.Addr
	SecurityGroups []string // names
}

// fqdn returns the host name with the domain.
func (g *Guest) fqdn() string {
	if g.Domain == "" {
		return g.Hostname
	}
	return g.Hostname + "." + g.Domain
}

// localIPv4 returns the first IPv4 address of the guest, or "".
func (g *Guest) localIPv4() string {
	for _, i := range g.Interfaces {
		for _, ip := range i.FixedIPs {
			if ip.Address.Is4() {
				return ip.Address.String()
			}
		}
	}
	return ""
}

// publicIPv4 returns the first floating IP of the guest, or "".
func (g *Guest) publicIPv4() string {
	for _, i := range g.Interfaces {
		if len(i.FloatingIPs) > 0 {
			return i.FloatingIPs[0].String()
		}
	}
	return ""
}

// subnet returns the subnet of an address of the interface, or nil.
func (i *Interface) subnet(ip networks.FixedIP) *networks.Subnet {
	n := slices.IndexFunc(i.Subnets, func(s networks.Subnet) bool { return s.ID == ip.SubnetID })
	if n < 0 {
		return nil
	}
	return &i.Subnets[n]
}
