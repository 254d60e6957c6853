package compute

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// resolveZone returns the zone and the host that a spec requests; "" is any. A host has one
// hypervisor, so a hypervisor stands for its host.
func (s *Service) resolveZone(caller policy.Caller, rd state.Reader, spec *CreateSpec) (zone, host string, err error) {
	zone, host, node, err := parseZone(spec.Zone)
	if err != nil {
		return "", "", err
	}
	if zone == "" && !spec.AnyZone {
		zone = s.DefaultZone
	}
	forced := host != "" || node != ""
	if forced {
		if err := caller.Authorize(ruleForcedHost, caller.Own()); err != nil {
			return "", "", err
		}
	}
	if spec.Host != "" || spec.Node != "" {
		if err := caller.Authorize(ruleRequestedHost, caller.Own()); err != nil {
			return "", "", err
		}
		if forced {
			return "", "", invalid("One mechanism with host and/or hypervisor_hostname and another mechanism " +
				"with zone:host:node are mutually exclusive.")
		}
		host, err = requestedHost(rd, spec.Host, spec.Node)
		return zone, host, err
	}
	if !forced {
		return zone, "", nil
	}
	if host == "" {
		host = node
		if h := hostByNode(rd, node); h != nil {
			host = h.Name
		}
	}
	if h := instances.HostByName(rd, host); h != nil && h.Zone != zone {
		zone = "" // like Nova, ignore a zone that the host is not in
	}
	return zone, host, nil
}

// parseZone splits zone, zone:host or zone:host:node.
func parseZone(text string) (zone, host, node string, err error) {
	parts := strings.Split(text, ":")
	switch len(parts) {
	case 1:
		return text, "", "", nil
	case 2:
		return parts[0], parts[1], "", nil
	case 3:
		return parts[0], parts[1], parts[2], nil
	}
	return "", "", "", invalid("Invalid input received: Unable to parse availability_zone")
}

// requestedHost returns the name of the host with a name, a hypervisor or both.
func requestedHost(rd state.Reader, host, node string) (string, error) {
	if host == "" {
		h := hostByNode(rd, node)
		if h == nil {
			return "", noHost(node)
		}
		return h.Name, nil
	}
	h := instances.HostByName(rd, host)
	if h == nil {
		return "", noHost(host)
	}
	if node != "" && NodeName(h) != node {
		return "", noHost(node)
	}
	return h.Name, nil
}

func noHost(name string) error { return invalid("Compute host %s could not be found.", name) }

func hostByNode(rd state.Reader, node string) *instances.Host {
	for h := range instances.Hosts(rd) {
		if NodeName(h) == node {
			return h
		}
	}
	return nil
}

// checkZone returns an error if a zone has no enabled host. "" is any zone.
func checkZone(rd state.Reader, zone string) error {
	if zone == "" {
		return nil
	}
	for h := range instances.EnabledHostsIn(rd, zone) {
		if h.Zone == zone { // a name with a zero byte can match the keys of another zone
			return nil
		}
	}
	return invalid("The requested availability zone is not available")
}
