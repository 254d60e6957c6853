package simulator

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

const (
	featureClass  = "Msvm_EthernetSwitchPortFeatureSettingData"
	vlanClass     = "Msvm_EthernetSwitchPortVlanSettingData"
	securityClass = "Msvm_EthernetSwitchPortSecuritySettingData"
	aclClass      = "Msvm_EthernetSwitchPortExtendedAclSettingData"
)

var featureDefaults = map[string]props{
	vlanClass:     {"OperationMode": 0, "AccessVlanId": 0},
	securityClass: {"AllowMacSpoofing": false, "EnableDhcpGuard": false, "EnableRouterGuard": false},
	aclClass: {
		"Protocol": "ANY", "LocalPort": "ANY", "RemotePort": "ANY", "LocalIPAddress": "ANY", "RemoteIPAddress": "ANY",
		"Weight": 0, "Stateful": false, "IdleSessionTimeout": 255,
	},
}

func (h *Host) addFeatures(c *call) error {
	_, lost := h.take(FeaturesLost, c.method)
	return h.addEach(c, "Feature", connection.class, featureClass, func(e *edit, port, given *object) (*object, error) {
		o := h.newObject(given.class.name, props{"InstanceID": port.id() + `\` + newGUID()})
		delete(given.props, "InstanceID")
		o.set(featureDefaults[given.class.name])
		o.set(given.props)
		if !lost {
			e.config = append(e.config, o)
		}
		return o, e.checkFeature(o)
	})
}

func (h *Host) modifyFeatures(c *call) error {
	return h.modifyEach(c, "Feature", featureClass, func(e *edit, o, given *object) error {
		if o.class.name != securityClass && o.class.name != aclClass {
			return comError(genericFailure, "%s can only be removed and added", o.class.name)
		}
		o.set(given.props)
		return e.checkFeature(o)
	})
}

func (h *Host) removeFeatures(c *call) error {
	return h.removeEach(c, "Feature", featureClass, (*edit).drop)
}

func (e *edit) checkFeature(o *object) error {
	mode, vlan := o.number("OperationMode"), o.number("AccessVlanId")
	if o.class.name == vlanClass && (mode < 1 || mode > 3 || mode == 1 && (vlan < 1 || vlan > 4094)) {
		return invalid("invalid VLAN settings")
	}
	if o.class.name == aclClass && !validACL(o) {
		return invalid("invalid ACL %v", o.props)
	}
	port := search(e.config.all(connection), o.below)
	for _, other := range e.config {
		switch {
		case other == o || other.class != o.class || !other.below(port):
		case o.class.name != aclClass && guessSingleFeature:
			return failure(unspecified, "the port has a %s already", o.class.name)
		case o.class.name == aclClass && other.number("Weight") == o.number("Weight") && guessUniqueWeights:
			return failure(unspecified, "the port has an ACL with the weight %d already", o.number("Weight"))
		}
	}
	return nil
}

func validACL(o *object) bool {
	const allow = 1
	protocol := strings.ToUpper(o.text("Protocol"))
	hasPorts := slices.Contains([]string{"TCP", "UDP", "6", "17"}, protocol)
	_, err := strconv.ParseUint(protocol, 10, 8)
	valid := (err == nil || hasPorts || protocol == "ANY") &&
		(o.number("Direction") == 1 || o.number("Direction") == 2) &&
		(o.number("Action") == 1 || o.number("Action") == 2) &&
		(!o.flag("Stateful") || hasPorts && o.number("Action") == allow)
	for _, side := range []string{"Local", "Remote"} {
		if ports := o.text(side + "Port"); ports != "" && ports != "ANY" {
			valid = valid && hasPorts && validPorts(ports)
		}
		valid = valid && validAddress(o.text(side+"IPAddress"))
	}
	return valid && o.text("RemotePort") != ""
}

// validAddress has the MaxLen of the class. Hyper-V also refuses /128 (networking-hyperv, bug 1505578).
func validAddress(text string) bool {
	if len(text) > 40 || strings.HasSuffix(text, "/128") {
		return false
	}
	_, prefixErr := netip.ParsePrefix(text)
	_, addressErr := netip.ParseAddr(text)
	return text == "ANY" || prefixErr == nil || addressErr == nil
}

func validPorts(text string) bool {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 16)
	last, lastErr := strconv.ParseUint(to, 10, 16)
	return firstErr == nil && lastErr == nil && first <= last
}
