package api

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

type instanceCreateBody struct {
	Server    instanceCreate  `json:"server"`
	Hints     json.RawMessage `json:"os:scheduler_hints"`
	HintsLong json.RawMessage `json:"OS-SCH-HNT:scheduler_hints"`
}

type instanceCreate struct {
	Name             string            `json:"name"`
	ImageRef         string            `json:"imageRef"`
	FlavorRef        body.FlexText     `json:"flavorRef"`
	AdminPass        *string           `json:"adminPass"`
	Metadata         map[string]string `json:"metadata"`
	Networks         json.RawMessage   `json:"networks"`
	DiskConfig       string            `json:"OS-DCF:diskConfig"`
	AccessIPv4       string            `json:"accessIPv4"`
	AccessIPv6       string            `json:"accessIPv6"`
	Personality      []personalityFile `json:"personality"`
	AvailabilityZone string            `json:"availability_zone"`
	Devices          []blockDevice     `json:"block_device_mapping"`
	DevicesV2        []blockDevice     `json:"block_device_mapping_v2"`
	ConfigDrive      body.FlexBool     `json:"config_drive"`
	KeyName          string            `json:"key_name"`
	MinCount         body.FlexInt      `json:"min_count"`
	MaxCount         body.FlexInt      `json:"max_count"`
	ReservationOnly  body.FlexBool     `json:"return_reservation_id"`
	SecurityGroups   []securityGroup   `json:"security_groups"`
	UserData         string            `json:"user_data"`
	Description      *string           `json:"description"`
	Tags             []string          `json:"tags"`
	TrustedCerts     []string          `json:"trusted_image_certificates"`
	Host             string            `json:"host"`
	Node             string            `json:"hypervisor_hostname"`
	Hostname         string            `json:"hostname"`
}

type securityGroup struct {
	Name string `json:"name"`
}

// blockDevice is an element of block_device_mapping_v2, or of the older block_device_mapping.
type blockDevice struct {
	UUID            string        `json:"uuid"`
	SourceType      string        `json:"source_type"`
	DestinationType string        `json:"destination_type"`
	BootIndex       *body.FlexInt `json:"boot_index"`
	VolumeType      string        `json:"volume_type"`
	Size            body.FlexInt  `json:"volume_size"`
	GuestFormat     string        `json:"guest_format"`
	NoDevice        any           `json:"no_device"`
	Name            string        `json:"device_name"`
	Bus             string        `json:"disk_bus"`
	DeviceType      string        `json:"device_type"`
	Tag             string        `json:"tag"`
	Delete          body.FlexBool `json:"delete_on_termination"`
	VirtualName     string        `json:"virtual_name"`
	VolumeID        string        `json:"volume_id"`
	SnapshotID      string        `json:"snapshot_id"`
}

// personalityFile is a file to inject, up to microversion 2.56. Nova's schema does not require the
// keys, but its code does.
type personalityFile struct {
	Path     *string `json:"path"`
	Contents *string `json:"contents"`
}

func (s *service) createInstances(r *httpapi.Request) (any, error) {
	body, err := body.Decode[instanceCreateBody](r)
	if err != nil {
		return nil, err
	}
	spec, err := createSpec(r, body)
	if err != nil {
		return nil, err
	}
	created, region, err := s.CreateInRegion(r.Context(), r.Caller, r.RemoteAddr, *spec)
	if errors.Is(err, compute.ErrNoNetworks) {
		advice := "leave networks out"
		if r.Version >= 37 {
			advice = `say "networks": "none"`
		}
		return nil, httpapi.BadRequest("%s: %s.", err, advice)
	}
	if err != nil {
		return nil, err
	}
	if region != "" {
		r.Writer.Header().Set(regionHeader, region)
	}
	if body.Server.ReservationOnly {
		return map[string]string{"reservation_id": created.ReservationID}, nil
	}
	return s.createdView(r, &body.Server, created, spec.AdminPassword), nil
}

// createdInstance is the instance in the answer to a create.
type createdInstance struct {
	DiskConfig     string          `json:"OS-DCF:diskConfig"`
	AdminPass      *string         `json:"adminPass,omitempty"`
	ID             string          `json:"id"`
	Links          []httpapi.Link  `json:"links"`
	SecurityGroups []securityGroup `json:"security_groups"`
}

func (s *service) createdView(r *httpapi.Request, in *instanceCreate, created *compute.Created, password string) any {
	id := string(created.IDs[0])
	groups := in.SecurityGroups
	if groups == nil {
		groups = []securityGroup{{"default"}}
	}
	v := createdInstance{ID: id, Links: r.Links("servers", id), DiskConfig: created.DiskConfig, SecurityGroups: groups}
	if !s.NoAdminPass {
		v.AdminPass = &password
	}
	r.Writer.Header().Set("Location", r.Self("servers", id))
	return &struct {
		Server createdInstance `json:"server"`
	}{v}
}

// passwordOr returns the password in a body, or a new one.
func passwordOr(given *string) string {
	if given != nil {
		return *given
	}
	return compute.RandomPassword()
}

// createSpec decodes the values of a body that its schema has accepted.
func createSpec(r *httpapi.Request, body *instanceCreateBody) (*compute.CreateSpec, error) {
	in := &body.Server
	spec := &compute.CreateSpec{Name: in.Name, Description: in.Description, Hostname: in.Hostname,
		FlavorID: string(in.FlavorRef), ImageID: in.ImageRef, MinCount: int64(in.MinCount),
		MaxCount: int64(in.MaxCount), AdminPassword: passwordOr(in.AdminPass),
		Zone: in.AvailabilityZone, Host: in.Host, Node: in.Node, DiskConfig: in.DiskConfig,
		ConfigDrive: bool(in.ConfigDrive), KeyName: in.KeyName, Metadata: in.Metadata, Tags: in.Tags,
		TrustedCerts: in.TrustedCerts, AccessIPv4: in.AccessIPv4, AccessIPv6: in.AccessIPv6,
		Multiattach: r.Version >= multiattachSince}
	if r.Version < 19 {
		spec.Description = &in.Name
	}
	for _, g := range in.SecurityGroups {
		spec.SecurityGroups = append(spec.SecurityGroups, g.Name)
	}
	var err error
	if spec.Devices, err = devices(in); err != nil {
		return nil, err
	}
	if spec.NetworkChoice, spec.Networks, err = networkRequests(in.Networks); err != nil {
		return nil, err
	}
	if spec.UserData, err = userData(in.UserData); err != nil {
		return nil, err
	}
	if spec.Files, err = injectedFiles(in.Personality); err != nil {
		return nil, err
	}
	spec.Hints, err = hints(body)
	return spec, err
}

func devices(in *instanceCreate) (list []compute.BlockDevice, err error) {
	if len(in.Devices) > 0 && len(in.DevicesV2) > 0 {
		return nil, httpapi.BadRequest("Using different block_device_mapping syntaxes is not allowed in the same " +
			"request.")
	}
	for _, d := range in.Devices {
		list = append(list, d.upgraded(in.ImageRef != "").device())
	}
	for _, d := range in.DevicesV2 {
		list = append(list, d.device())
	}
	return list, nil
}

func (d blockDevice) device() compute.BlockDevice {
	return compute.BlockDevice{SourceType: d.SourceType, DestinationType: d.DestinationType, UUID: d.UUID,
		VolumeType: d.VolumeType, BootIndex: int64(*cmp.Or(d.BootIndex, new(body.FlexInt(-1)))), Size: int64(d.Size),
		GuestFormat: d.GuestFormat, Name: d.Name, Suppressed: d.NoDevice == true || d.NoDevice == "true", Bus: d.Bus,
		DeviceType: d.DeviceType, Tag: d.Tag, DeleteOnTermination: bool(d.Delete)}
}

// upgraded translates an element of block_device_mapping, in which the name of the first disk marks
// the root device. As in Nova, only vda does so if the request has an image.
func (d blockDevice) upgraded(hasImage bool) blockDevice {
	d.SourceType, d.DestinationType, d.UUID = "volume", "volume", d.VolumeID
	switch {
	case d.VirtualName == "swap" || strings.HasPrefix(d.VirtualName, "ephemeral"):
		d.SourceType, d.DestinationType, d.UUID = "blank", "local", ""
		if d.VirtualName == "swap" {
			d.GuestFormat = "swap"
		}
		return d
	case d.SnapshotID != "":
		d.SourceType, d.UUID = "snapshot", d.SnapshotID
	}
	if name := path.Base(d.Name); name == "vda" || !hasImage && slices.Contains([]string{"sda", "hda", "xvda"}, name) {
		d.BootIndex = new(body.FlexInt(0))
	}
	return d
}

// networkRequests decodes the networks of a request: a list, or one of the words "none" and "auto". A request
// without any gets the only network of the project.
func networkRequests(raw json.RawMessage) (choice compute.NetworkChoice, list []compute.NetworkRequest, err error) {
	switch string(raw) {
	case "", "null", "[]":
		return compute.NetworksOnly, nil, nil
	case `"none"`:
		return compute.NetworksListed, nil, nil
	case `"auto"`:
		return compute.NetworksAuto, nil, nil
	}
	var given []struct {
		UUID    *string `json:"uuid"`
		Port    string  `json:"port"`
		FixedIP string  `json:"fixed_ip"`
		Tag     string  `json:"tag"`
	}
	if err := body.Unmarshal(raw, &given); err != nil {
		return "", nil, httpapi.BadRequest("Bad networks format")
	}
	for _, n := range given {
		request := compute.NetworkRequest{PortID: n.Port, FixedIP: n.FixedIP, Tag: n.Tag}
		if n.UUID != nil {
			request.NetworkID = *n.UUID
		} else if n.Port == "" {
			return "", nil, httpapi.BadRequest("Bad network format: missing 'uuid'")
		}
		list = append(list, request)
	}
	return compute.NetworksListed, list, nil
}

func userData(text string) ([]byte, error) {
	if text == "" {
		return nil, nil
	}
	data, err := decodeBase64(text)
	if err != nil {
		return nil, httpapi.BadRequest("User data needs to be valid base 64.")
	}
	return data, nil
}

func injectedFiles(in []personalityFile) (files []instances.InjectedFile, err error) {
	for _, f := range in {
		switch {
		case f.Path == nil:
			return nil, httpapi.BadRequest("Bad personality format: missing 'path'")
		case f.Contents == nil:
			return nil, httpapi.BadRequest("Bad personality format: missing 'contents'")
		}
		data, err := decodeBase64(*f.Contents)
		if err != nil {
			return nil, httpapi.BadRequest("Personality content for %s cannot be decoded", *f.Path)
		}
		files = append(files, instances.InjectedFile{Path: *f.Path, Contents: data})
	}
	return files, nil
}

func hints(body *instanceCreateBody) (hints map[string]any, err error) {
	raw := body.Hints
	if raw == nil {
		raw = body.HintsLong
	}
	if raw == nil {
		return nil, nil
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber() // answers show a number with all its digits
	if err := d.Decode(&hints); err != nil {
		return nil, httpapi.BadRequest("Malformed request body")
	}
	return hints, nil
}

// decodeBase64 accepts white space in the text, like the format base64 of schemas.
func decodeBase64(text string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.Map(func(c rune) rune {
		if unicode.IsSpace(c) {
			return -1
		}
		return c
	}, text))
}
