package ec2

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
)

func TestRequestOverridesItsTemplate(t *testing.T) {
	c := newMachines(t)
	pairs := []string{"LaunchTemplateName", "web"}
	for name, value := range map[string]string{"ImageId": c.ami, "InstanceType": "m1.large", "UserData": "c2VjcmV0",
		"MetadataOptions.HttpTokens": "required", "BlockDeviceMapping.1.DeviceName": "/dev/sdf",
		"BlockDeviceMapping.1.Ebs.VolumeSize": "3", "TagSpecification.1.ResourceType": "instance",
		"TagSpecification.1.Tag.1.Key": "kept", "TagSpecification.1.Tag.2.Key": "team"} {
		pairs = append(pairs, "LaunchTemplateData."+name, value)
	}
	c.refused("UnsupportedOperation", c.member, "CreateLaunchTemplate",
		append(pairs, "LaunchTemplateData.EnclaveOptions.Enabled", "true")...)
	template := c.ok(c.member, "CreateLaunchTemplate", pairs...).first("launchTemplateId")
	c.refused("InvalidLaunchTemplateName.AlreadyExistsException", c.member, "CreateLaunchTemplate", pairs...)
	r := c.ok(c.member, "RunInstances", append(tagPairs("instance", "team", "own"), "MinCount", "1", "MaxCount", "1",
		"LaunchTemplate.LaunchTemplateName", "web", "InstanceType", "m1.small", "UserData", "",
		"MetadataOptions.HttpPutResponseHopLimit", "2", "BlockDeviceMapping.1.DeviceName", "/dev/sdg",
		"BlockDeviceMapping.1.Ebs.VolumeSize", "1")...)
	require.Equal(t, []string{"/dev/vda", "/dev/sdf", "/dev/sdg"}, r.all("deviceName"))
	require.Equal(t, []string{template, "1", "", "own"}, r.all("value"))
	ins := c.stored(r.first("instanceId"))
	require.Equal(t, []any{"m1.small", "secret", true, 2},
		[]any{ins.Flavor.Name, string(ins.UserData), ins.GuestOptions().TokensRequired, ins.GuestOptions().HopLimit})

	r = c.ok(c.User("reader", c.member.Project), "DescribeLaunchTemplateVersions", "LaunchTemplateId", template)
	require.Equal(t, []string{"m1.large", ""}, []string{r.first("instanceType"), r.first("userData")})
}

func TestTemplatesAreLimitedAndGoWithTheirProject(t *testing.T) {
	c := newMachines(t)
	c.refused("InvalidParameterValue", c.member, "CreateLaunchTemplate", "LaunchTemplateName", "web",
		"LaunchTemplateData.UserData", strings.Repeat("a", maxTemplateBytes))
	for i := range int64(ec2s.MaxTemplateVersions) {
		_, err := ec2s.TemplateAdd.Propose(t.Context(), c.Core, &ec2s.TemplateAddRequest{Name: "full",
			Version: ec2s.TemplateVersion{TemplateID: "full", Number: i + 1, ProjectID: c.member.Project}})
		require.NoError(t, err)
	}
	c.refused("LaunchTemplateLimitExceeded", c.member, "CreateLaunchTemplate", "LaunchTemplateName", "web")
	c.purgeProject()
	require.Empty(t, slices.Collect(ec2s.Templates(c.Core.Stale(), c.member.Project)))
	require.Empty(t, slices.Collect((&ec2s.Template{ID: "full"}).Versions(c.Core.Stale())))
}

func TestParametersReplaceThoseOfATemplateInAnyCase(t *testing.T) {
	c := newMachines(t)
	c.ok(c.member, "CreateLaunchTemplate", "LaunchTemplateName", "web", "LaunchTemplateData.instancetype", "gone",
		"LaunchTemplateData.securitygroup.2", "gone")
	c.ok(c.member, "CreateLaunchTemplateVersion", "LaunchTemplateName", "web", "SourceVersion", "1",
		"LaunchTemplateData.InstanceType", "m1.large")
	id := c.running("LaunchTemplate.LaunchTemplateName", "web", "LaunchTemplate.Version", "2", "SecurityGroup.1",
		"default")
	require.Equal(t, "m1.large", c.stored(id).Flavor.Name)
}
