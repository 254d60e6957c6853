package cinder

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// nvmeInfo has the keys of connection_info of the type nvmeof, in both of its forms.
type nvmeInfo struct {
	NQN      string   `json:"target_nqn"`
	Portals  [][3]any // address, port and transport
	UUID     string   `json:"vol_uuid"`
	Replicas []any    `json:"volume_replicas"`

	// The first form has these instead.
	FirstNQN  string `json:"nqn"`
	Address   string `json:"target_portal"`
	Port      any    `json:"target_port"`
	Transport string `json:"transport_type"`

	// Both forms may have these.
	NGUID   string `json:"volume_nguid"`
	NSID    any    `json:"ns_id"`
	HostNQN string `json:"host_nqn"`
}

// nvmeOf converts connection_info of the type nvmeof. Its errors follow the name of the volume.
func nvmeOf(data json.RawMessage) (*volumes.NVMeInfo, error) {
	var in nvmeInfo
	err := json.Unmarshal(data, &in)
	if len(in.Replicas) > 0 {
		return nil, errors.New("consists of NVMe replicas, which hosts cannot mirror (want one namespace)")
	}
	if in.NQN == "" {
		in.NQN, in.Portals = in.FirstNQN, [][3]any{{in.Address, in.Port, in.Transport}}
	}
	if err != nil || in.NQN == "" || len(in.Portals) == 0 {
		return nil, errors.New(malformed)
	}
	out := &volumes.NVMeInfo{NQN: in.NQN, HostNQN: in.HostNQN}
	out.Portals, err = in.tcpPortals()
	if err := cmp.Or(err, in.identify(out)); err != nil {
		return nil, err
	}
	return out, nil
}

// tcpPortals returns at least one portal. It skips those of other transports.
func (in *nvmeInfo) tcpPortals() (portals []string, err error) {
	for _, p := range in.Portals {
		if !strings.EqualFold(text(p[2]), "tcp") {
			continue
		}
		address, err := netip.ParseAddr(strings.Trim(text(p[0]), "[]"))
		port, portErr := strconv.ParseUint(text(p[1]), 10, 16)
		if err != nil || portErr != nil {
			return nil, errors.New("has an invalid NVMe portal (want an IP address and the number of a port)")
		}
		if portal := netip.AddrPortFrom(address, uint16(port)).String(); !slices.Contains(portals, portal) {
			portals = append(portals, portal)
		}
	}
	if portals == nil {
		return nil, fmt.Errorf("has the NVMe transport %q, which hosts cannot use (want tcp)", text(in.Portals[0][2]))
	}
	return portals, nil
}

// identify sets the most lasting identifier of the namespace. Only that counts, as in os-brick: drivers
// of Cinder send others that the namespace does not have. Without any, os-brick guesses.
func (in *nvmeInfo) identify(out *volumes.NVMeInfo) error {
	id, err := uuids.Parse(cmp.Or(in.UUID, in.NGUID))
	number, numberErr := strconv.ParseUint(text(in.NSID), 10, 32)
	switch {
	case err == nil && in.UUID != "":
		out.UUID = id.String()
	case err == nil:
		out.NGUID = id.String()
	case in.UUID+in.NGUID == "" && numberErr == nil && number > 0:
		out.NSID = uint32(number)
	default:
		return errors.New("has no valid identifier of its NVMe namespace (want vol_uuid, volume_nguid or ns_id)")
	}
	return nil
}
