package guestdata

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Versions of the OpenStack layout, by the Nova release that added them.
const (
	folsom   = "2012-08-10"
	grizzly  = "2013-04-04"
	havana   = "2013-10-17"
	liberty  = "2015-10-15"
	newton   = "2016-06-30"
	newton2  = "2016-10-06"
	ocata    = "2017-02-22"
	rocky    = "2018-08-27"
	victoria = "2020-10-14"
	epoxy    = "2025-04-04"
)

// openStackVersions are sorted. Nova hides versions in the future; a guest host whose clock is that
// wrong should not lose them.
var openStackVersions = []string{folsom, grizzly, havana, liberty, newton, newton2, ocata, rocky, victoria, epoxy}

// Names of the files in a version.
const (
	metaData    = "meta_data.json"
	userData    = "user_data"
	password    = "password"
	vendorData  = "vendor_data.json"
	networkData = "network_data.json"
	vendorData2 = "vendor_data2.json"
)

// contentDirectory has the bodies of the guest's files.
const contentDirectory = "content"

// findOpenStack returns the page at a path of the OpenStack layout, or nil.
func (g *Guest) findOpenStack(names []string) *Page {
	if len(names) == 0 {
		return list(append(slices.Clone(openStackVersions), latest))
	}
	if names[0] == contentDirectory {
		return g.findContent(names[1:])
	}
	version := names[0]
	if version == latest {
		version = epoxy
	}
	if !slices.Contains(openStackVersions, version) {
		return nil
	}
	files := g.openStackFiles(version)
	switch {
	case len(names) == 1:
		return list(files)
	case len(names) > 2 || !slices.Contains(files, names[1]):
		return nil
	case names[1] == password:
		return &Page{ContentType: typeText, Body: []byte(g.Password), Password: true}
	}
	return g.openStackFile(version, names[1], "")
}

// findContent returns the body of one of the guest's files. There is no list of them.
func (g *Guest) findContent(names []string) *Page {
	for i, body := range g.contents() {
		if len(names) == 1 && names[0] == contentName(i) {
			return &Page{ContentType: typeText, Body: body}
		}
	}
	return nil
}

// contents returns the bodies in the order of their numbers. As in Nova, NetworkConfig is the first.
func (g *Guest) contents() (bodies [][]byte) {
	if g.NetworkConfig != nil {
		bodies = append(bodies, g.NetworkConfig)
	}
	for _, f := range g.Files {
		bodies = append(bodies, f.Body)
	}
	return bodies
}

func contentName(i int) string { return fmt.Sprintf("%04d", i) }

func contentPath(i int) string { return "/" + contentDirectory + "/" + contentName(i) }

// openStackFiles returns the names of the files in a version.
func (g *Guest) openStackFiles(version string) []string {
	files := []string{metaData}
	if len(g.UserData) > 0 {
		files = append(files, userData)
	}
	if version >= grizzly {
		files = append(files, password)
	}
	if version >= havana {
		files = append(files, vendorData)
	}
	if version >= liberty {
		files = append(files, networkData)
	}
	if version >= newton2 {
		files = append(files, vendorData2)
	}
	return files
}

// openStackFile returns a file of a version. The administrator's password is only for the config
// drive.
func (g *Guest) openStackFile(version, name, adminPassword string) *Page {
	switch name {
	case userData:
		return &Page{ContentType: typeText, Body: g.UserData}
	case networkData:
		return &Page{ContentType: typeText, Body: encode(g.networkData())} // Nova's type, too
	case vendorData:
		return &Page{ContentType: typeJSON, Body: encode(g.vendorData())}
	case vendorData2:
		return &Page{ContentType: typeJSON, Body: encode(g.vendorData2())}
	}
	return &Page{ContentType: typeJSON, Body: encode(g.metaData(version, adminPassword))}
}

// orEmpty returns {} instead of invalid JSON. A mistake of the operator must not keep guests from
// their other data.
func orEmpty(v json.RawMessage) json.RawMessage {
	if !json.Valid(v) {
		return json.RawMessage("{}")
	}
	return v
}

func (g *Guest) vendorData2() map[string]json.RawMessage {
	all := map[string]json.RawMessage{}
	if len(g.AgentBuild) > 0 {
		all[agentBuildKey] = g.AgentBuild
	}
	for name, v := range g.DynamicVendorData {
		all[name] = orEmpty(v)
	}
	all["static"] = orEmpty(g.VendorData)
	return all
}

// metaDataFile is meta_data.json. Lists that a version has are present even if they are empty.
type metaDataFile struct {
	UUID             structs.InstanceID `json:"uuid"`
	Meta             map[string]string  `json:"meta,omitempty"`
	NetworkConfig    *namedContent      `json:"network_config,omitempty"`
	Files            []contentFile      `json:"files,omitempty"`
	AdminPassword    string             `json:"admin_pass,omitempty"`
	PublicKeys       map[string]string  `json:"public_keys,omitempty"`
	Keys             []Key              `json:"keys,omitempty"`
	Hostname         string             `json:"hostname"`
	Name             string             `json:"name"`
	LaunchIndex      int                `json:"launch_index"`
	AvailabilityZone string             `json:"availability_zone"`
	RandomSeed       []byte             `json:"random_seed,omitempty"` // base64
	ProjectID        structs.ProjectID  `json:"project_id,omitempty"`
	Devices          []any              `json:"devices,omitzero"`
	DedicatedCPUs    []int              `json:"dedicated_cpus,omitzero"`
}

type contentFile struct {
	Path        string `json:"path"`
	ContentPath string `json:"content_path"`
}

type namedContent struct {
	Name        string `json:"name"`
	ContentPath string `json:"content_path"`
}

// randomSeedSize is the number of bytes that a guest gets for its random number generator.
const randomSeedSize = 512

func (g *Guest) metaData(version, adminPassword string) *metaDataFile {
	m := &metaDataFile{UUID: g.ID, Meta: g.Metadata, AdminPassword: adminPassword, Hostname: g.fqdn(), Name: g.Name,
		LaunchIndex: g.LaunchIndex, AvailabilityZone: g.Zone}
	firstFile := 0
	if g.NetworkConfig != nil {
		m.NetworkConfig = &namedContent{"network_config", contentPath(0)}
		firstFile = 1
	}
	for i, f := range g.Files {
		m.Files = append(m.Files, contentFile{f.Path, contentPath(firstFile + i)})
	}
	if g.Key != nil {
		m.PublicKeys, m.Keys = map[string]string{g.Key.Name: g.Key.Data}, []Key{*g.Key}
	}
	if version >= grizzly {
		m.RandomSeed = make([]byte, randomSeedSize)
		rand.Read(m.RandomSeed) // never fails
	}
	if version >= liberty {
		m.ProjectID = g.ProjectID
	}
	if version >= newton {
		m.Devices = g.devices(version)
	}
	if version >= victoria {
		m.DedicatedCPUs = append([]int{}, g.DedicatedCPUs...)
		slices.Sort(m.DedicatedCPUs)
	}
	return m
}

// deviceBus is what all devices in meta_data.json have.
type deviceBus struct {
	Type    string   `json:"type"`
	Bus     string   `json:"bus"`
	Address string   `json:"address"`
	Tags    []string `json:"tags"`
}

type nicDevice struct {
	deviceBus
	MAC       string `json:"mac"`
	VLAN      int    `json:"vlan,omitempty"`
	VFTrusted *bool  `json:"vf_trusted,omitempty"`
}

type diskDevice struct {
	deviceBus
	Serial string `json:"serial,omitempty"`
	Path   string `json:"path,omitempty"`
}

type shareDevice struct {
	deviceBus
	ShareID string `json:"share_id"`
	Tag     string `json:"tag"`
}

// devices returns the devices that a version knows.
func (g *Guest) devices(version string) []any {
	all := []any{}
	for _, d := range g.Devices {
		bus := deviceBus{d.Type, cmp.Or(d.Bus, "none"), cmp.Or(d.Address, "none"), append([]string{}, d.Tags...)}
		switch {
		case d.Type == DeviceNIC:
			nic := nicDevice{deviceBus: bus, MAC: d.MAC}
			if version >= ocata {
				nic.VLAN = d.VLAN
			}
			if version >= rocky {
				nic.VFTrusted = &d.VFTrusted
			}
			if len(d.Tags) > 0 || nic.VLAN != 0 || nic.VFTrusted != nil {
				all = append(all, nic)
			}
		case d.Type == DeviceDisk:
			all = append(all, diskDevice{bus, d.Serial, d.Path})
		case d.Type == DeviceShare && version >= epoxy:
			all = append(all, shareDevice{bus, d.ShareID, d.ShareTag})
		}
	}
	return all
}
