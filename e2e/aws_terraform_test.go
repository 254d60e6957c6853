//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// useMirror has OpenTofu take its provider from build/aws.
func (w *awsTools) useMirror() {
	w.write(".tofurc", fmt.Appendf(nil, "provider_installation {\nfilesystem_mirror { path = %q }\n}",
		filepath.Join(w.prefix, "plugins")))
	mirrored, _ := filepath.Glob(filepath.Join(w.prefix, "plugins", "*", "hashicorp", "aws"))
	require.Len(w.t, mirrored, 1)
	source, _ := filepath.Rel(filepath.Join(w.prefix, "plugins"), mirrored[0])
	w.write("main_override.tf",
		fmt.Appendf(nil, "terraform {\nrequired_providers {\naws = { source = %q }\n}\n}", source))
	w.env = append(w.env, "CHECKPOINT_DISABLE=1", "TF_INPUT=0", "TF_CLI_ARGS=-no-color")
}

// TestAWSTerraform applies the example with its state in a bucket, plans no change, and destroys everything.
func TestAWSTerraform(t *testing.T) {
	overBothSchemes(t, func(t *testing.T, w *awsTools, s *stock) {
		w.useVariables()
		example, err := os.ReadFile("../examples/aws/main.tf")
		require.NoError(t, err)
		w.write("main.tf", example)
		w.useMirror()
		w.run("/usr/bin/ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
		w.env = append(w.env, "TF_VAR_image=disk", "TF_VAR_public_key="+w.run("/bin/cat", "key.pub"))
		w.write("disk", make([]byte, 1<<20))
		s.run("image", "create", "--file", filepath.Join(w.dir, "disk"), "disk")
		w.aws("s3 mb s3://state")
		everything := func() (all []string) {
			for _, kind := range []string{"server", "volume", "network", "subnet", "port", "router", "floating ip",
				"security group", "keypair"} {
				all = append(all, s.run(strings.Fields(kind+" list -f value")...))
			}
			return append(all, w.aws("ec2 describe-tags"), w.aws("s3api list-buckets --query Buckets[].Name"),
				w.aws("ec2 describe-route-tables"), w.aws("ec2 describe-internet-gateways"))
		}
		before := everything()

		w.run("tofu", "init")
		require.Contains(t, w.run("tofu", "apply", "-auto-approve"), "Apply complete!")
		require.Contains(t, w.run("tofu", "plan", "-detailed-exitcode"), "No changes.")
		require.Contains(t, s.run("server", "show", "web", "-c", "addresses"), w.run("tofu", "output", "-raw", "address"))

		w.write("lock", []byte(`{"ID": "another run"}`))
		w.aws("s3 cp lock s3://state/example.tfstate.tflock")
		_, err = w.try("tofu", "plan")
		require.ErrorContains(t, err, "another run")
		w.aws("s3 rm s3://state/example.tfstate.tflock")

		w.run("tofu", "destroy", "-auto-approve")
		after := everything()
		after[9] = w.aws("ec2 describe-tags --query Tags[?ResourceType!='instance']") // those are listed for an hour
		require.Equal(t, before, after)
	})
}
