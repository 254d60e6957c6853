package ec2

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
)

// idForm says which ids a kind of resource has.
type idForm struct {
	prefix string
	name   string // in AWS's code for a malformed id, which is often not the name in that for a missing one
	// parameters take such ids. They are the last words of their names, in lower case.
	parameters string
}

var idForms = []idForm{
	{"acl", "NetworkAclId", "networkaclid"},
	{"ami", "AMIID", "imageid sourceimageid"},
	{"dopt", "DhcpOptionsId", "dhcpoptionsid"},
	{"eipalloc", "AllocationID", "allocationid"},
	{"eipassoc", "AssociationID", "associationid"},
	{"eni", "NetworkInterfaceId", "networkinterfaceid"},
	{"eni-attach", "NetworkInterfaceAttachmentId", "attachmentid"},
	{"i", "InstanceID", "instanceid"},
	{"igw", "InternetGatewayId", "internetgatewayid gatewayid"},
	{"iip-assoc", "AssociationID", "associationid"},
	{ec2s.ImportImage, "ConversionTaskId", "importtaskid"},
	{ec2s.ImportSnapshot, "ConversionTaskId", "importtaskid"},
	{"key", "KeyPair", "keypairid"},
	{"lt", "LaunchTemplateId", "launchtemplateid"},
	{"nat", "", "natgatewayid gatewayid"},
	{"rtb", "RouteTableId", "routetableid"},
	{"rtbassoc", "AssociationID", "associationid"},
	{"sg", "GroupId", "groupid securitygroupid referencedgroupid"},
	{"pg", "PlacementGroupId", "groupid"},
	{"sgr", "SecurityGroupRuleId", "securitygroupruleid"},
	{"snap", "SnapshotID", "snapshotid"},
	{"subnet", "SubnetID", "subnetid"},
	{"subnet-cidr-assoc", "AssociationID", "associationid"},
	{"vol", "VolumeID", "volumeid"},
	{"vpc", "VpcID", "vpcid vpcids"},
	{"vpc-cidr-assoc", "AssociationID", "associationid"},
}

var idDigits = regexp.MustCompile(`^([0-9a-f]{8}|[0-9a-f]{17})$`)

// checkID refuses an id that lacks the form with one of the prefixes in idForms.
func checkID(prefix, id string) error {
	if digits, ok := strings.CutPrefix(id, prefix+"-"); ok && idDigits.MatchString(digits) {
		return nil
	}
	form := idForms[slices.IndexFunc(idForms, func(f idForm) bool { return f.prefix == prefix })]
	code := "Invalid" + form.name + ".Malformed"
	if prefix == "nat" {
		code = "NatGatewayMalformed"
	}
	return refuse(code, "Invalid id: %q (want a prefix such as %s-, and 8 or 17 hex digits)", id, prefix)
}

// checkValue refuses a malformed id, address or prefix, which it knows by the name of the parameter.
func checkValue(parameter, value string) (err error) {
	word := strings.ToLower(parameter)
	if list := strings.TrimRight(word, "0123456789"); strings.HasSuffix(list, ".") {
		word = strings.TrimSuffix(list, ".")
	}
	word = word[strings.LastIndexByte(word, '.')+1:]
	if value == "" || (word == "dhcpoptionsid" && value == "default") || (word == "gatewayid" && value == "local") ||
		strings.HasPrefix(value, resolveSSM) {
		return nil
	}
	switch word {
	case "publicip", "privateipaddress":
		_, err = parseAddress(value, 4)
	case "ipv6address", "ipv6addresses":
		_, err = parseAddress(value, 6)
	case "cidrblock", "destinationcidrblock", "cidrip", "cidripv4":
		_, err = parseCIDR(parameter, value, 4)
	case "ipv6cidrblock", "destinationipv6cidrblock", "cidripv6":
		_, err = parseCIDR(parameter, value, 6)
	}
	for _, form := range idForms {
		if slices.Contains(strings.Fields(form.parameters), word) {
			refusal := checkID(form.prefix, value)
			if refusal == nil {
				return nil
			}
			err = cmp.Or(err, refusal)
		}
	}
	return err
}

// preferMalformed replaces the error for a missing resource or a wrong state by that for a malformed parameter, if
// there is one. Clients repeat such requests, or take the resource for deleted. The check does not come first,
// because some actions succeed with such values: a launch template stores them.
func preferMalformed(params url.Values, err error) error {
	code := codeOf(err)
	if !strings.Contains(code, "NotFound") && !strings.HasPrefix(code, "Incorrect") {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if err := checkValue(name, params.Get(name)); err != nil {
			return err
		}
	}
	return err
}
