//go:build e2e

package e2e

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// TestIndexAndProfile shows what a user of EC2 and S3 gets before the first signed request.
func TestIndexAndProfile(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake")
	resp, err := http.Get(a.url())
	require.NoError(t, err)
	defer resp.Body.Close()
	var index api.Index
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&index))
	require.Subset(t, index.APIs, []api.API{{Name: "compute", Path: "/compute/v2.1"}, {Name: "ec2", Path: "/"},
		{Name: "s3", Path: "/"}})

	bin, err := binary()
	require.NoError(t, err)
	w := &awsTools{t: t, dir: t.TempDir(), env: newStock(t, a, "kilonova-admin").env}
	cli := func(line string) string { return w.run(bin, strings.Fields(line)...) }
	key := cli("aws credentials -t {{.aws_access_key_id}}")
	require.Regexp(t, `^\[profile kilonova\]\naws_access_key_id = `+key+`\naws_secret_access_key = \w+\n`+
		`region = us-east-1\nendpoint_url = `+a.url()+`$`, cli("aws credentials"))
	require.Contains(t, cli("aws credentials -profile default"), "[default]\n")
	require.Contains(t, cli("aws credentials -env"), "export AWS_ACCESS_KEY_ID='"+key+"'\n")
	require.NotContains(t, cli("aws credentials -new"), key)
	_, err = w.try(bin, "aws", "credentials", "-profile", "a]\nb")
	require.ErrorContains(t, err, "exit status 2")

	certificate := cli("aws certificate")
	block, _ := pem.Decode([]byte(certificate))
	require.Equal(t, "CERTIFICATE", block.Type)
	require.Equal(t, certificate, cli("aws certificate"))
}
