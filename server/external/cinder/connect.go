package cinder

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Connect returns how a host reaches a volume. If the host has no connection yet, Connect asks the
// leader for one, and returns an empty answer.
func (c *Client) Connect(ctx context.Context, core nomadlike.Core,
	req *volumes.ExternalConnectRequest) (*volumes.ConnectionInfo, error) {
	rd, err := core.Read(ctx)
	if err == nil {
		err = req.Check(rd)
	}
	if err != nil {
		return nil, err
	}
	propose := func(withdraw bool) (*volumes.ConnectionInfo, error) {
		command := *req
		command.Withdraw = withdraw
		_, err := volumes.ExternalConnect.Propose(ctx, core, &command)
		return &volumes.ConnectionInfo{}, err
	}
	d := volumes.GetExternalDisk(rd, req.ID)
	conn := d.Connection(req.HostID, req.Target)
	switch {
	case conn == nil:
		return propose(false)
	case conn.Refusal != "":
		_, _ = propose(true) // if this fails, the next request gets the same refusal
		return nil, structs.Errorf(structs.KindInvalid, "cannot connect volume %s: %s", d.VolumeID, conn.Refusal)
	case conn.AttachmentID == "":
		return &volumes.ConnectionInfo{}, nil
	}
	a, err := c.own(ctx)
	if err != nil {
		return nil, err
	}
	at, err := one[attachment](ctx, a, http.MethodGet, "attachment", conn.AttachmentID, nil)
	if structs.IsKind(err, structs.KindNotFound) { // an administrator has deleted it
		return propose(true)
	} else if err != nil {
		return nil, err
	}
	info, err := connectionOf(at.Info, d)
	if err == nil && info.NFS != nil && !req.KnowsNFS {
		return nil, structs.Errorf(structs.KindNotSupported, "volume %s is on NFS, which needs a newer agent on the host",
			d.VolumeID)
	}
	if err == nil && info.NVMe != nil && hostAttributes(rd, req.HostID)[volumes.AttributeNQN] == "" {
		return nil, structs.Errorf(structs.KindNotSupported, "volume %s is on NVMe over TCP, and the host has no NQN "+
			"(want an agent of this version with the driver libvirt, and nvme-cli)", d.VolumeID)
	}
	return info, err
}

// connectionInfo has the keys of connection_info that the supported types use.
type connectionInfo struct {
	Type       string `json:"driver_volume_type"`
	AccessMode string `json:"access_mode"`
	Encrypted  bool
	QoS        map[string]any `json:"qos_specs"`
	User       string         `json:"auth_username"`

	Name       string // pool/image, or the file on a share
	Hosts      []string
	Ports      []any  // strings or numbers, by driver
	SecretUUID string `json:"secret_uuid"`

	Portal   string `json:"target_portal"`
	IQN      string `json:"target_iqn"`
	LUN      any    `json:"target_lun"`
	Password string `json:"auth_password"`
	// These have one entry for each path.
	Portals []string `json:"target_portals"`
	IQNs    []string `json:"target_iqns"`
	LUNs    []any    `json:"target_luns"`

	Export  string // server:/path, or //server/share, also with backslashes
	Format  string
	Options string // as for mount: -o username=NAME,password=SECRET
}

// iscsi returns the logical unit of the type iscsi, or nil if the keys do not describe one.
func (in *connectionInfo) iscsi() *volumes.ISCSIInfo {
	portals, iqns, luns := in.Portals, in.IQNs, in.LUNs
	if len(luns) == 0 { // all paths have the same
		luns = slices.Repeat([]any{in.LUN}, len(portals))
	}
	if len(iqns) != len(portals) || len(luns) != len(portals) {
		portals, iqns, luns = nil, nil, nil
	}
	listed := len(portals)
	if in.Portal != "" { // some drivers give a multipath host only the lists
		portals, iqns, luns = append(portals, in.Portal), append(iqns, in.IQN), append(luns, in.LUN)
	}
	var paths []volumes.ISCSIPath
	for i := range portals {
		lun, err := strconv.Atoi(text(luns[i]))
		if err != nil {
			return nil
		}
		portal, _, _ := strings.Cut(portals[i], ",") // a portal group may follow
		paths = append(paths, volumes.ISCSIPath{Portal: portal, IQN: iqns[i], LUN: lun})
	}
	if len(paths) == 0 {
		return nil
	}
	single := paths[len(paths)-1]
	out := &volumes.ISCSIInfo{Portal: single.Portal, IQN: single.IQN, LUN: single.LUN, User: in.User,
		Password: in.Password}
	if listed > 0 {
		out.Paths = paths[:listed]
	}
	return out
}

// nfs returns the disk file of the type nfs, or nil if the keys do not describe one.
func (in *connectionInfo) nfs() *volumes.NFSInfo {
	server, dir, ok := strings.Cut(in.Export, ":/")
	if !ok || server == "" || in.Name == "" || strings.Contains(in.Name, "/") {
		return nil
	}
	return &volumes.NFSInfo{Server: strings.Trim(server, "[]"), Path: path.Join("/", dir, in.Name),
		Format: cmp.Or(in.Format, "raw")}
}

// smb returns the disk file of the type smbfs.
func (in *connectionInfo) smb() *volumes.SMBInfo {
	out := &volumes.SMBInfo{Share: strings.TrimRight(strings.ReplaceAll(in.Export, "/", `\`), `\`), File: in.Name,
		Format: strings.ToLower(cmp.Or(in.Format, strings.TrimPrefix(path.Ext(in.Name), ".")))}
	if out.Format == "vpc" { // QEMU's name
		out.Format = "vhd"
	}
	domain := ""
	for _, option := range optionSeparator.Split(strings.TrimSpace(in.Options), -1) {
		switch key, value, _ := strings.Cut(option, "="); key {
		case "username", "user":
			out.User = value
		case "password", "pass":
			out.Password = value
		case "domain", "dom", "workgroup":
			domain = value
		}
	}
	if domain != "" && out.User != "" && !strings.ContainsAny(out.User, `\@`) {
		out.User = domain + `\` + out.User
	}
	return out
}

var optionSeparator = regexp.MustCompile(`,\s*|(^|\s+)-o\s*`)

const malformed = "has connection data that cannot be read"

// connectionOf converts connection_info. Its errors have nothing of it but the type and the transport.
func connectionOf(data json.RawMessage, d *volumes.ExternalDisk) (*volumes.ConnectionInfo, error) {
	refuse := func(format string, args ...any) (*volumes.ConnectionInfo, error) {
		return nil, structs.Errorf(structs.KindNotSupported, "volume %s %s", d.VolumeID, fmt.Sprintf(format, args...))
	}
	var in connectionInfo
	if json.Unmarshal(data, &in) != nil {
		return refuse(malformed)
	}
	qos := volumes.QoS{Specs: map[string]string{}}
	for name, value := range in.QoS {
		qos.Specs[name] = text(value)
	}
	out := &volumes.ConnectionInfo{ReadOnly: in.AccessMode == "ro",
		Limits: qos.Limits(&volumes.Volume{Layout: volumes.Layout{SizeGiB: d.SizeGiB}})}
	switch {
	case in.Encrypted:
		return refuse("is encrypted by the Block Storage service, whose keys this cloud cannot read")
	case in.Type == "rbd":
		pool, image, ok := strings.Cut(in.Name, "/")
		if !ok || len(in.Hosts) != len(in.Ports) {
			return refuse(malformed)
		}
		out.RBD = &volumes.RBDInfo{Pool: pool, Image: image, User: in.User, SecretUUID: in.SecretUUID}
		for i, host := range in.Hosts {
			out.RBD.Monitors = append(out.RBD.Monitors, net.JoinHostPort(strings.Trim(host, "[]"), text(in.Ports[i])))
		}
	case in.Type == "iscsi":
		if out.ISCSI = in.iscsi(); out.ISCSI == nil {
			return refuse(malformed)
		}
	case in.Type == "nfs" && in.Format == "qcow2" && strings.Contains(in.Name, "."):
		// Cinder names an overlay VOLUME.SNAPSHOT. Without its backing files the guest would read zeros.
		return refuse("is an overlay on its snapshots, which hosts cannot read over NFS; delete the snapshots")
	case in.Type == "nfs":
		if out.NFS = in.nfs(); out.NFS == nil {
			return refuse(malformed)
		}
	case in.Type == "nvmeof":
		var err error
		out.NVMe, err = nvmeOf(data)
		if err != nil {
			return refuse("%v", err)
		}
	case in.Type == "smbfs":
		if out.SMB = in.smb(); out.SMB.Share == "" || out.SMB.File == "" {
			return refuse(malformed)
		}
	default:
		return refuse("has the connection type %q, which hosts cannot use (want rbd, iscsi, nvmeof, nfs or smbfs)",
			in.Type)
	}
	return out, nil
}

// text returns a JSON string or number as text.
func text(value any) string {
	if n, ok := value.(float64); ok {
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	return fmt.Sprint(value)
}
