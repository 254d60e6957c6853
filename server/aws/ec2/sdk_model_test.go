//go:build aws

package ec2

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// model is botocore's description of EC2.
type model struct {
	Operations map[string]struct{ Input, Output member }
	Shapes     map[string]shape
}

type member struct{ Shape, LocationName, QueryName, Documentation string }

type shape struct {
	Type           string
	Enum, Required []string
	Member         member
	Members        map[string]member
	Min, Max       float64
}

// loadModel reads the model of the aws CLI that `scripts/deps/install aws` installs.
func loadModel(t *testing.T) (m model) {
	files, _ := filepath.Glob("../../../build/aws/lib/*/site-packages/awscli/botocore/data/ec2/*/service-2.json")
	if len(files) == 0 {
		testtool.Missing(t, "build/aws has no aws CLI")
	}
	data, err := os.ReadFile(files[len(files)-1])
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &m))
	return m
}

// parameter is a string, number or boolean of a request. Lists have the element 1.
type parameter struct {
	shape
	name     string
	required bool
}

func (m model) parameters(of member, name string, required bool) (all []parameter) {
	s := m.Shapes[of.Shape]
	switch s.Type {
	case "list":
		return m.parameters(s.Member, name+".1", required)
	case "structure":
		for _, key := range slices.Sorted(maps.Keys(s.Members)) {
			field := s.Members[key]
			part := cmp.Or(field.QueryName, field.LocationName, key)
			all = append(all, m.parameters(field, name+"."+strings.ToUpper(part[:1])+part[1:],
				required && slices.Contains(s.Required, key))...)
		}
		return all
	}
	return []parameter{{s, name[1:], required}}
}

// trial varies a valid request of one action, in dry runs.
type trial struct {
	*examples
	action string
	valid  map[string]string
}

// send sends the request with other values. An empty one removes its parameter.
func (w trial) send(changes ...string) reply {
	params := maps.Clone(w.valid)
	for i := 0; i < len(changes); i += 2 {
		params[changes[i]] = changes[i+1]
	}
	var pairs []string
	for name, value := range params {
		if value != "" {
			pairs = append(pairs, name, value)
		}
	}
	return w.cloud.send(w.signed(w.member, "ec2", w.action, pairs...))
}

func (w trial) code(changes ...string) string {
	return w.send(append(changes, "DryRun", "true")...).first("Code")
}

// want checks the code of a dry run against a regular expression.
func (w trial) want(codes string, changes ...string) {
	w.t.Helper()
	r := w.send(append(changes, "DryRun", "true")...)
	if !regexp.MustCompile(codes).MatchString(r.first("Code")) {
		w.t.Errorf("%s %q: %s (want %s): %s", w.action, changes, r.first("Code"), codes, r.first("Message"))
	}
}

// TestSDKModel holds every action to the parameters, values, filters and answers of the model.
func TestSDKModel(t *testing.T) {
	t.Parallel()
	m := loadModel(t)
	for name := range actions {
		t.Run(name, func(t *testing.T) {
			operation, known := m.Operations[name]
			require.True(t, known)
			all := m.parameters(operation.Input, "", true)
			w := trial{examples: newExamples(t), action: name}
			w.valid = w.request(name, all)
			w.want("DryRun")
			if t.Failed() {
				return
			}
			for _, p := range all {
				w.checkParameter(p)
			}
			w.checkMalformed()
			w.checkEmptyChange()
			for key, field := range m.Shapes[operation.Input.Shape].Members {
				if strings.HasPrefix(key, "Filter") {
					w.checkFilters(field.Documentation)
				}
			}
			w.checkAnswer(m.Shapes[operation.Output.Shape])
		})
	}
}

// openValues are parameters whose values are the cloud's, or depend on the action, and not those of the model.
var openValues = regexp.MustCompile(`InstanceType(\.1)?$|ResourceType$|Ebs\.VolumeType$`)

// absentBooleans belong to groups of parameters that are absent as a whole.
var absentBooleans = regexp.MustCompile(`EnaSrd|InstanceRequirements|SecondaryInterface`)

func (w trial) checkParameter(p parameter) {
	if p.required {
		w.want("^MissingParameter$", p.name, "")
	}
	if p.name == "DryRun" || openValues.MatchString(p.name) || absentBooleans.MatchString(p.name) {
		return
	}
	if p.Type != "boolean" && w.code(p.name, "moon") == "UnknownParameter" {
		return // refused by name, whatever the value
	}
	if strings.HasSuffix(p.name, ".IsPrimaryIpv6") || strings.HasSuffix(p.name, ".Primary") {
		w.want("^MissingParameter$", p.name, "false") // the address
		return
	}
	switch {
	case p.Type == "boolean":
		w.want("^InvalidParameterValue$", p.name, "moon")
		if !strings.HasSuffix(p.name, "EnableDnsSupport.Value") { // the only one that is always true
			w.want("DryRun|Combination", p.name, "false")
		}
	case p.Type == "integer":
		w.want("^InvalidParameterValue$", p.name, "moon")
		if p.name == "MaxResults" && p.Min > 0 {
			w.want("DryRun", p.name, fmt.Sprint(p.Min))
			w.want("DryRun", p.name, fmt.Sprint(p.Max))
		}
	case len(p.Enum) > 0:
		w.want("^(InvalidParameterValue|UnknownVolumeType|InvalidAMIAttributeItemValue)$", p.name, "moon")
		for _, value := range p.Enum {
			w.want("DryRun|UnsupportedOperation|Combination|Unauthorized", p.name, value)
		}
	case strings.HasSuffix(p.name, "Id.1") && !actions[w.action].writes && p.name != "ZoneId.1":
		w.want("Malformed", p.name, "moon")
	case p.name == "PublicIp.1":
		w.want("^InvalidParameterValue$", p.name, "moon")
	}
}

var (
	exampleID      = regexp.MustCompile(`^([a-z-]+-)[0-9a-f]{8,17}$`)
	exampleAddress = regexp.MustCompile(`^\d+[.:][\w.:/]+$`)
)

// checkMalformed spoils each id and address. That is the answer even if all other resources are missing.
func (w trial) checkMalformed() {
	var gone []string
	for name, value := range w.valid {
		if id := exampleID.FindStringSubmatch(value); id != nil {
			w.want("NotFound", name, id[1]+"0000ffff")
			gone = append(gone, name, id[1]+"0000ffff")
		}
	}
	for name, value := range w.valid {
		switch {
		case exampleID.MatchString(value):
			w.want("Malformed", append(gone, name, value+"x")...)
		case exampleAddress.MatchString(value) && !strings.HasPrefix(name, "LaunchTemplateData"):
			w.want("^InvalidParameterValue$", append(gone, name, "moon")...)
		}
	}
}

// checkEmptyChange sends only the parameters that the model requires, if the action needs more.
func (w trial) checkEmptyChange() {
	var without []string
	for word := range strings.FieldsSeq(furtherParameters[w.action]) {
		name, _, _ := strings.Cut(word, "=")
		without = append(without, name, "")
	}
	switch {
	case without == nil || slices.Contains(completeRequests, w.action):
	case strings.HasPrefix(w.action, "Modify"):
		w.want("MissingParameter|Combination", without...)
	default:
		w.want("MissingParameter", without...)
	}
}

var documentedFilter = regexp.MustCompile(`<li>\s*<p>\s*<code>([^<]*)</code>`)

func (w trial) checkFilters(documentation string) {
	w.want("^InvalidParameterValue$", "Filter.1.Name", "moon", "Filter.1.Value.1", "*")
	for _, match := range documentedFilter.FindAllStringSubmatch(documentation, -1) {
		name := match[1]
		if name == "tag" {
			name = "tag:Name"
		}
		r := w.send("Filter.1.Name", name, "Filter.1.Value.1", "moon")
		if r.status != http.StatusOK || strings.Contains(r.body, "<item>") {
			w.t.Errorf("%s with the filter %s: %s", w.action, name, r.body)
		}
	}
}

// setsState matches the actions that can be repeated.
var setsState = regexp.MustCompile(`^(Modify|Update|Reset|Assign|Start|Stop|Terminate|Monitor|Unmonitor)|Tags$|` +
	`^Replace(Route|NetworkAclEntry)$|^Associate(Address|DhcpOptions|RouteTable)$`)

// checkAnswer does the action, and looks for each element of the model.
func (w trial) checkAnswer(output shape) {
	r := w.send("ClientToken", "once")
	require.Equal(w.t, http.StatusOK, r.status, r.body)
	if setsState.MatchString(w.action) {
		w.work()
		w.want("DryRun") // the values hold already
	}
	if attribute := w.valid["Attribute"]; attribute != "" {
		require.Contains(w.t, r.body, "<"+attribute+">")
		return
	}
	var lacking []string
	for _, field := range output.Members {
		if !strings.Contains(r.body, "<"+field.LocationName+">") &&
			!slices.Contains(strings.Fields("nextToken "+optionalElements[w.action]), field.LocationName) {
			lacking = append(lacking, field.LocationName)
		}
	}
	if lacking != nil {
		w.t.Errorf("the answer of %s lacks %v", w.action, lacking)
	}
}

// optionalElements are about absent features, or about others than those of the example.
var optionalElements = map[string]string{
	"AllocateAddress":             "carrierIp customerOwnedIp customerOwnedIpv4Pool",
	"AssignIpv6Addresses":         "assignedIpv6PrefixSet",
	"AssignPrivateIpAddresses":    "assignedIpv4PrefixSet",
	"AssociateVpcCidrBlock":       "ipv6CidrBlockAssociation",
	"AttachVolume":                "associatedResource ebsCardIndex instanceOwningService",
	"CreateLaunchTemplate":        "warning",
	"CreateLaunchTemplateVersion": "warning",
	"DetachVolume":                "associatedResource ebsCardIndex instanceOwningService",
	"DisassociateVpcCidrBlock":    "ipv6CidrBlockAssociation",
	"ImportSnapshot":              "description",
	"RevokeSecurityGroupEgress":   "unknownIpPermissionSet",
	"RevokeSecurityGroupIngress":  "unknownIpPermissionSet",
	"RunInstances":                "requesterId",
	"UnassignIpv6Addresses":       "unassignedIpv6PrefixSet",

	"CreateSnapshot": `availabilityZone completionDurationMinutes completionTime dataEncryptionKeyId kmsKeyId sseType
		fullSnapshotSizeInBytes outpostArn ownerAlias restoreExpiryTime statusMessage transferType`,
	"CreateVolume": `fastRestored iops kmsKeyId operator outpostArn sourceVolumeId sseType throughput
		volumeInitializationRate`,
	"ImportImage": "description hypervisor imageId kmsKeyId licenseSpecifications licenseType progress usageOperation",
}
