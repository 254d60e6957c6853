package ec2

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestTagsOnForeignImagesGoWithTheirProject(t *testing.T) {
	c := newMachines(t)
	c.ok(c.member, "CreateTags", "ResourceId.1", c.ami, "Tag.1.Key", "k")
	require.Empty(t, c.ok(c.admin, "DescribeTags").all("key"))
	c.purgeProject()
	require.Empty(t, slices.Collect(state.From[ec2s.Tags](c.Core.Stale(), "ec2_tags", "")))
}

func TestTagsOfAWSStayAndDoNotCount(t *testing.T) {
	c := newMachines(t)
	c.ok(c.member, "CreateLaunchTemplate", "LaunchTemplateName", "web")
	pairs := []string{"LaunchTemplate.LaunchTemplateName", "web", "TagSpecification.1.ResourceType", "instance"}
	for n := range ec2s.MaxTags {
		pairs = append(pairs, fmt.Sprintf("TagSpecification.1.Tag.%d.Key", n+1), fmt.Sprint(n))
	}
	c.ok(c.member, "DeleteTags", "ResourceId.1", c.running(pairs...))
	require.Equal(t, []string{"aws:ec2launchtemplate:id", "aws:ec2launchtemplate:version"},
		c.ok(c.member, "DescribeTags").all("key"))
}
