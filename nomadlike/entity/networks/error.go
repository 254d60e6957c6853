package networks

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Reason names the cause of a refusal. It is the type of the error in the Network API, by which
// clients decide what to do. Reasons are sent over RPC.
type Reason string

// Reasons for refusals, with the kind of error that each is.
const (
	ReasonNetworkNotFound       Reason = "NetworkNotFound"
	ReasonSubnetNotFound        Reason = "SubnetNotFound"
	ReasonPortNotFound          Reason = "PortNotFound"
	ReasonRouterNotFound        Reason = "RouterNotFound"
	ReasonFloatingIPNotFound    Reason = "FloatingIPNotFound"
	ReasonGroupNotFound         Reason = "SecurityGroupNotFound"
	ReasonRuleNotFound          Reason = "SecurityGroupRuleNotFound"
	ReasonInterfaceNotFound     Reason = "RouterInterfaceNotFound"
	ReasonInterfaceNotForSubnet Reason = "RouterInterfaceNotFoundForSubnet"
	ReasonGatewayNotFound       Reason = "ExternalGatewayForFloatingIPNotFound"

	ReasonOverQuota              Reason = "OverQuota"
	ReasonNetworkInUse           Reason = "NetworkInUse"
	ReasonSubnetInUse            Reason = "SubnetInUse"
	ReasonPortInUse              Reason = "PortInUse"
	ReasonPortBound              Reason = "PortBound"
	ReasonServicePortInUse       Reason = "ServicePortInUse"
	ReasonRouterInUse            Reason = "RouterInUse"
	ReasonGroupInUse             Reason = "SecurityGroupInUse"
	ReasonGroupConflict          Reason = "SecurityGroupConflict"
	ReasonGroupIsDefault         Reason = "SecurityGroupCannotRemoveDefault"
	ReasonGroupCannotRename      Reason = "SecurityGroupCannotUpdateDefault"
	ReasonDefaultGroupExists     Reason = "SecurityGroupDefaultAlreadyExists"
	ReasonRuleExists             Reason = "SecurityGroupRuleExists"
	ReasonRuleRepeated           Reason = "DuplicateSecurityGroupRuleInPost"
	ReasonInterfaceHasFloatingIP Reason = "RouterInterfaceInUseByFloatingIP"
	ReasonInterfaceHasRoute      Reason = "RouterInterfaceInUseByRoute"
	ReasonGatewayHasFloatingIP   Reason = "RouterExternalGatewayInUseByFloatingIp"
	ReasonFloatingIPAssociated   Reason = "FloatingIPPortAlreadyAssociated"
	ReasonExternalNetworkInUse   Reason = "ExternalNetworkInUse"
	ReasonInvalidSharedSetting   Reason = "InvalidSharedSetting"
	ReasonGatewayInUse           Reason = "GatewayIpInUse"
	ReasonFlatNetworkInUse       Reason = "FlatNetworkInUse"
	ReasonVLANInUse              Reason = "VlanIdInUse"
	ReasonTunnelInUse            Reason = "TunnelIdInUse"
	ReasonMACInUse               Reason = "MacAddressInUse"
	ReasonAddressAllocated       Reason = "IpAddressAlreadyAllocated"
	ReasonNoAddress              Reason = "IpAddressGenerationFailure"

	ReasonBadRequest           Reason = "BadRequest"
	ReasonInvalidInput         Reason = "InvalidInput"
	ReasonAddressNotInNetwork  Reason = "InvalidIpForNetwork"
	ReasonAddressNotInSubnet   Reason = "InvalidIpForSubnet"
	ReasonAddressIsAutomatic   Reason = "AllocationOnAutoAddressSubnet"
	ReasonInvalidAction        Reason = "InvalidActionForType"
	ReasonInvalidRoutes        Reason = "InvalidRoutes"
	ReasonPortMismatch         Reason = "SubnetMismatchForPort"
	ReasonSecurityNeedsAddress Reason = "PortSecurityAndIPRequiredForSecurityGroups"

	ReasonNoNetwork Reason = "NoNetworkAvailable"

	// ReasonRevision is the refusal of a change that wants another revision than the resource has.
	ReasonRevision Reason = "RevisionNumberConstraintFailed"
)

// invalid has the reasons that are structs.KindInvalid.
var invalid = []Reason{ReasonInvalidAction, ReasonPoolUpdate, ReasonPoolPrefixUpdate, ReasonPoolInUse,
	ReasonPoolAffinity, ReasonScopeVersion,
	ReasonBadRequest, ReasonInvalidInput, ReasonAddressNotInNetwork, ReasonAddressNotInSubnet,
	ReasonAddressIsAutomatic, ReasonInvalidRoutes, ReasonPortMismatch, ReasonSecurityNeedsAddress}

// kindOf returns the kind of the errors with a reason.
func kindOf(r Reason) structs.Kind {
	switch {
	case strings.Contains(string(r), "NotFound"):
		return structs.KindNotFound
	case r == ReasonOverQuota:
		return structs.KindQuota
	case r == ReasonNoNetwork || r == ReasonNoBalancerHost:
		return structs.KindUnavailable
	case slices.Contains(invalid, r):
		return structs.KindInvalid
	}
	return structs.KindConflict
}

// errorf returns an error with a reason.
func errorf(reason Reason, format string, args ...any) error {
	e := structs.Errorf(kindOf(reason), format, args...)
	e.Reason = string(reason)
	return e
}

// Errorf returns an error with a reason, for the network service.
func Errorf(reason Reason, format string, args ...any) error { return errorf(reason, format, args...) }

func networkNotFound(id structs.NetworkID) error {
	return errorf(ReasonNetworkNotFound, "Network %s could not be found.", id)
}

func subnetNotFound(id structs.SubnetID) error {
	return errorf(ReasonSubnetNotFound, "Subnet %s could not be found.", id)
}

func portNotFound(id structs.PortID) error {
	return errorf(ReasonPortNotFound, "Port %s could not be found.", id)
}

func routerNotFound(id structs.RouterID) error {
	return errorf(ReasonRouterNotFound, "Router %s could not be found.", id)
}

func groupNotFound(id structs.SecurityGroupID) error {
	return errorf(ReasonGroupNotFound, "Security group %s does not exist.", id)
}
