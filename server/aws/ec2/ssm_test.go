package ec2

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity/api/awstest"
)

func (c *cloud) ssm(u awstest.User, action, body string) reply {
	return c.send(c.signedBody(u, "ssm", body, http.Header{"X-Amz-Target": {"AmazonSSM." + action}}))
}

func TestParametersNameImages(t *testing.T) {
	c := newMachines(t)
	get := func(name string) string { return c.ssm(c.member, "GetParameter", `{"Name": "`+name+`"}`).body }
	put := func(name, visibility string, project structs.ProjectID) string {
		return c.putImage(func(img *images.Image) {
			img.Name, img.Visibility = name, visibility
			img.ProjectID = project
		})
	}
	const name = "al2023-ami-kernel-default-x86_64"
	put("newer", "public", c.admin.Project)
	put(name, "private", c.admin.Project)
	put(name, "community", c.admin.Project)
	debian := func(visibility string, more ...string) string {
		return c.putImage(func(img *images.Image) {
			img.Name, img.Visibility = "debian", visibility
			img.ProjectID = c.member.Project
			img.Properties = map[string]string{"os_distro": "debian"}
			for _, property := range more {
				img.Properties[property] = "set"
			}
		})
	}
	debian("private")
	debian("public", "instance_uuid")
	require.Contains(t, get(amazonLinux+name), "ParameterNotFound")
	oldest := debian("public")
	debian("public")
	require.Contains(t, get(amazonLinux+name), oldest)
	require.Contains(t, get(amazonLinux+"al2023-ami-kernel-default-arm64"), "ParameterNotFound")
	require.Contains(t, get(name), "ParameterNotFound")
	public := put(name, "public", c.admin.Project)
	accepted := images.ImageMember{ProjectID: c.member.Project, Status: images.ImageMemberAccepted}
	shared := c.putImage(func(img *images.Image) {
		img.Name, img.Visibility = name, "shared"
		accepted.ImageID = img.ID
	})
	c.Core.Write(func(tx *state.Txn) { images.PutImageMember(tx, &accepted) })
	require.Contains(t, c.ok(c.member, "DescribeImages").all("imageId"), shared)
	require.Contains(t, get(amazonLinux+name), public)
	own := put(name, "private", c.member.Project)
	put(name, "public", c.admin.Project)
	require.Contains(t, get(name), own)
	require.Contains(t, get(regexp.MustCompile(`arn:[^"]+`).FindString(get(name))), own)
	require.Equal(t, own, c.ok(c.member, "RunInstances", "ImageId", resolveSSM+name, "MinCount", "1", "MaxCount", "1").
		first("imageId"))

	both := c.ssm(c.member, "GetParameters", `{"Names": ["base", "none"]}`).body
	require.Contains(t, both, `"InvalidParameters":["none"]`)
	require.Contains(t, both, c.ami)
	require.Contains(t, get(""), "ValidationException")
	require.Contains(t, get(`"`), "SerializationException")
	require.Contains(t, c.ssm(c.member, "PutParameter", "{}").body, "UnsupportedOperation")
	wrong := c.member
	wrong.Secret = "other"
	require.Equal(t, http.StatusForbidden, c.ssm(wrong, "GetParameter", `{"Name": "base"}`).status)
}

func TestAbsentServicesAnswerInTheirProtocol(t *testing.T) {
	c := newCloud(t)
	for want, request := range map[string]*http.Request{
		"<ErrorResponse><Error>":          c.signed(c.member, "sns", "ListTopics"),
		"<Code>UnsupportedOperation":      c.signedBody(c.member, "route53", "", http.Header{}),
		`"__type":"UnsupportedOperation"`: c.signedBody(c.member, "kms", "{}", http.Header{}),

		"\xa2z\x00\x00\x00\x06__type": c.signedBody(c.member, "monitoring", "",
			http.Header{"Smithy-Protocol": {"rpc-v2-cbor"}}),
	} {
		r := c.send(request)
		require.Equal(t, http.StatusBadRequest, r.status)
		require.Contains(t, r.body, want)
		require.Contains(t, r.body, "Kilonova lacks the service")
	}
}
