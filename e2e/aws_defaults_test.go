//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// newAWSDefaults starts a development agent with an image and the flavor t3.micro, and gives the clients a file of
// examples/aws/defaults.
func newAWSDefaults(t *testing.T, file string) *awsTools {
	t.Parallel()
	s := newStock(t, newDev(t, "-driver", "fake"), "kilonova-admin")
	s.quick = true
	w := newAWSTools(t, s)
	w.useVariables()
	w.write("disk", make([]byte, 1<<20))
	s.run("image", "create", "--public", "--property", "os_distro=debian", "--file", filepath.Join(w.dir, "disk"), "disk")
	s.run("flavor", "create", "--disk", "1", "t3.micro")
	data, err := os.ReadFile(filepath.Join("../examples/aws/defaults", file))
	require.NoError(t, err)
	w.write(file, data)
	return w
}

// TestAWSModules makes the calls of the Terraform modules vpc and ec2-instance.
func TestAWSModules(t *testing.T) {
	w := newAWSDefaults(t, "modules.tf")
	w.useMirror()
	before := w.aws("ec2 describe-network-acls")
	w.run("tofu", "init")
	require.Contains(t, w.run("tofu", "apply", "-auto-approve"), "Apply complete!")
	require.Contains(t, w.run("tofu", "plan", "-detailed-exitcode"), "No changes.")
	w.run("tofu", "destroy", "-auto-approve")
	require.Equal(t, before, w.aws("ec2 describe-network-acls"))
	for _, command := range []string{"kms list-keys", "sns list-topics", "lambda list-functions"} {
		w.refused("Kilonova lacks the service", "%s", command)
	}
}

// TestAWSAnsible runs Debian's Ansible twice. The second run changes nothing.
func TestAWSAnsible(t *testing.T) {
	const playbook = "/usr/bin/ansible-playbook"
	testtool.Need(t, playbook)
	w := newAWSDefaults(t, "playbook.yml")
	image := "image=" + w.aws("ssm get-parameter --name disk --query Parameter.Value")
	endpoint := w.variable("AWS_ENDPOINT_URL")
	require.NotEmpty(t, endpoint)
	w.env = append(w.env, "AWS_URL="+endpoint)
	require.Regexp(t, `ok=11 +changed=10 `, w.run(playbook, "-e", image, "playbook.yml"))
	require.Regexp(t, `ok=11 +changed=0 `, w.run(playbook, "-e", image, "playbook.yml"))
	require.Equal(t, "hello", w.aws("s3 cp s3://shop/page -"))
}
