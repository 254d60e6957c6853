package vmsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/server/backup"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// API sends body as JSON to a path below the endpoint of an OpenStack service, and decodes the answer. Both may be
// nil.
type API func(ctx context.Context, method, path string, body, answer any) error

func (a API) get(ctx context.Context, path string, answer any) error {
	return a(ctx, http.MethodGet, path, nil, answer)
}

func isGone(err error) bool { return gophercloud.ResponseCodeIs(err, http.StatusNotFound) }

// object is a part of a request or answer.
type object = map[string]any

// Cloud is an OpenStack cloud as a source.
type Cloud struct {
	// Compute needs microversion 2.47, from which a server has its flavor's sizes.
	Compute, Image, Network, Volume API
	// Download returns the data of an image.
	Download func(ctx context.Context, id string) (io.ReadCloser, error)
	// Say shows progress, and Warn a message that stays.
	Say, Warn func(format string, args ...any)

	networkIDs map[string]string // by the names in the ports of the machine
}

type cloudServer struct {
	ID, Name, Status string
	Description      string
	Image            any // "" if it boots from a volume
	Metadata         map[string]string
	Tags             []string
	ConfigDrive      string `json:"config_drive"`
	Flavor           struct {
		Name                 string `json:"original_name"`
		VCPUs                int
		RAM, Disk, Ephemeral int64
		ExtraSpecs           map[string]string `json:"extra_specs"`
	}
}

func (c *Cloud) server(ctx context.Context, id string) (*cloudServer, error) {
	var answer struct{ Server cloudServer }
	err := c.Compute.get(ctx, "servers/"+url.PathEscape(id), &answer)
	return &answer.Server, err
}

// Read returns the machine of a server. It creates nothing; Disk.Open does, and deletes that again.
func (c *Cloud) Read(ctx context.Context, id string) (*Machine, error) {
	s, err := c.server(ctx, id)
	if err != nil {
		return nil, err
	}
	m := newMachine(s.Name)
	m.Instance.Description, m.Instance.ConfigDrive = s.Description, strings.EqualFold(s.ConfigDrive, "true")
	m.Instance.Metadata, m.Instance.Tags = s.Metadata, s.Tags
	m.Instance.Flavor = target.Flavor{Name: s.Flavor.Name, VCPUs: s.Flavor.VCPUs, MemoryMiB: s.Flavor.RAM}
	m.running = func(ctx context.Context) (string, error) {
		s, err := c.server(ctx, id)
		if err != nil || s.Status == "SHUTOFF" {
			return "", err
		}
		return "its status is " + s.Status + " instead of SHUTOFF", nil
	}
	for _, read := range []func(context.Context, *Machine, *cloudServer) error{c.readLocalRoot, c.readVolumes,
		c.readPorts} {
		if err := read(ctx, m, s); err != nil {
			return nil, err
		}
	}
	return m, cmp.Or(readHardware(m, s), m.checkDisks())
}

// readHardware completes a machine that has the properties of its image.
func readHardware(m *Machine, s *cloudServer) error {
	properties, specs := m.Instance.ImageProperties, s.Flavor.ExtraSpecs
	for _, d := range m.Disks {
		d.Bus = cmp.Or(properties["hw_disk_bus"], "virtio")
	}
	if s.Flavor.Ephemeral > 0 {
		m.drop("the ephemeral disks, which OpenStack cannot copy")
	}
	if specs["pci_passthrough:alias"]+specs["resources:VGPU"] != "" {
		m.drop("the devices of the host that the flavor has")
	}
	if version := cmp.Or(specs["hw:tpm_version"], properties["hw_tpm_version"]); version != "" {
		m.addTPM(version)
	}
	if properties["hw_firmware_type"] == "uefi" {
		m.note("The guest starts without its UEFI boot entries, which OpenStack does not export.")
	}
	return cmp.Or(checkArchitecture(cmp.Or(properties["hw_architecture"], properties["architecture"])),
		m.setMachineType(properties["hw_machine_type"]))
}

func takeProperties(m *Machine, all object) {
	for name, value := range all {
		if text, ok := value.(string); ok && backup.IsHardwareProperty(name) {
			m.set(name, text)
		}
	}
}

func (c *Cloud) readLocalRoot(ctx context.Context, m *Machine, s *cloudServer) error {
	reference, _ := s.Image.(object)
	id, _ := reference["id"].(string)
	if id == "" {
		return nil
	}
	var image object
	err := c.Image.get(ctx, "images/"+url.PathEscape(id), &image)
	if isGone(err) {
		m.note("The server's image is gone, and with it the firmware and the device models. -property sets them.")
	} else if err != nil {
		return err
	}
	takeProperties(m, image)
	size := s.Flavor.Disk << 30
	if size == 0 { // the disk has the size of the image
		virtual, _ := image["virtual_size"].(float64)
		size = int64(virtual)
	}
	if size == 0 {
		return errors.New("neither flavor nor image has the size of the root disk (want a flavor with a disk)")
	}
	m.Disks = append(m.Disks, &Disk{Name: "root disk", Size: size,
		fetch: func(ctx context.Context, use func(*Disk) error) error { return c.fetchRoot(ctx, s.ID, use) }})
	return nil
}

type cloudVolume struct {
	ID, Name      string
	Size          int64
	Encrypted     bool
	Multiattach   bool
	ImageMetadata object `json:"volume_image_metadata"`
}

func (c *Cloud) readVolumes(ctx context.Context, m *Machine, s *cloudServer) error {
	type attachment struct{ Device, VolumeID string }
	var answer struct{ VolumeAttachments []attachment }
	if err := c.Compute.get(ctx, "servers/"+s.ID+"/os-volume_attachments", &answer); err != nil {
		return err
	}
	// The root volume has the first name.
	slices.SortFunc(answer.VolumeAttachments, func(a, b attachment) int {
		return cmp.Or(len(a.Device)-len(b.Device), strings.Compare(a.Device, b.Device))
	})
	for _, a := range answer.VolumeAttachments {
		var shown struct{ Volume cloudVolume }
		if err := c.Volume.get(ctx, "volumes/"+url.PathEscape(a.VolumeID), &shown); err != nil {
			return err
		}
		v := shown.Volume
		name := "volume " + cmp.Or(v.Name, v.ID)
		if v.Encrypted {
			return fmt.Errorf("%s is encrypted, and so would be its image (want it detached, or of a plain type)", name)
		}
		if v.Multiattach {
			m.drop("the sharing of %s with other servers", name)
		}
		var listed struct{ Snapshots []struct{ ID string } }
		if err := c.Volume.get(ctx, "snapshots?volume_id="+url.QueryEscape(v.ID), &listed); err != nil {
			return err
		}
		if len(listed.Snapshots) > 0 {
			m.drop("the snapshots of %s", name)
		}
		if len(m.Disks) == 0 {
			takeProperties(m, v.ImageMetadata)
		}
		m.Disks = append(m.Disks, &Disk{Name: name, Size: v.Size << 30,
			fetch: func(ctx context.Context, use func(*Disk) error) error { return c.fetchVolume(ctx, v, use) }})
	}
	return nil
}

type cloudPort struct {
	ID        string
	NetworkID string `json:"network_id"`
	MAC       string `json:"mac_address"`
	FixedIPs  []struct {
		Address netip.Addr `json:"ip_address"`
	} `json:"fixed_ips"`
	Groups   []string `json:"security_groups"`
	Security *bool    `json:"port_security_enabled"`
	Pairs    []any    `json:"allowed_address_pairs"`
}

// portsOf returns the ports of a server in the order of its interfaces.
func (c *Cloud) portsOf(ctx context.Context, id string) ([]cloudPort, error) {
	var listed struct{ Ports []cloudPort }
	if err := c.Network.get(ctx, "ports?device_id="+url.QueryEscape(id), &listed); err != nil {
		return nil, err
	}
	var attached struct {
		Interfaces []struct {
			PortID string `json:"port_id"`
		} `json:"interfaceAttachments"`
	}
	err := c.Compute.get(ctx, "servers/"+id+"/os-interface", &attached)
	position := map[string]int{}
	for i, a := range attached.Interfaces {
		position[a.PortID] = i
	}
	slices.SortStableFunc(listed.Ports, func(a, b cloudPort) int { return position[a.ID] - position[b.ID] })
	return listed.Ports, err
}

func (c *Cloud) readPorts(ctx context.Context, m *Machine, s *cloudServer) error {
	ports, err := c.portsOf(ctx, s.ID)
	if err != nil {
		return err
	}
	c.networkIDs = map[string]string{}
	for _, p := range ports {
		var shown struct{ Network struct{ Name string } }
		if err := c.Network.get(ctx, "networks/"+url.PathEscape(p.NetworkID), &shown); err != nil {
			return err
		}
		name := shown.Network.Name
		if name == "" || cmp.Or(c.networkIDs[name], p.NetworkID) != p.NetworkID { // names need not be unique
			name = p.NetworkID
		}
		c.networkIDs[name] = p.NetworkID
		port := target.Port{NetworkName: name, MAC: p.MAC, PortSecurity: p.Security == nil || *p.Security}
		for _, ip := range p.FixedIPs {
			port.FixedIPs = append(port.FixedIPs, target.FixedIP{Address: ip.Address})
		}
		for _, id := range p.Groups {
			g, err := c.group(ctx, id)
			if err != nil {
				return err
			}
			port.SecurityGroups = append(port.SecurityGroups, target.SecurityGroup{ID: id, Name: g.Name})
		}
		if !port.PortSecurity || len(p.Pairs) > 0 {
			m.note("The interface on %q gets port security, and no allowed address pairs.", name)
		}
		m.Ports = append(m.Ports, port)
	}
	return nil
}
